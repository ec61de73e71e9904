"""Locates the directories of an engine's volumes.

Outside a pool, a staging copy is an engine volume of its own. It is therefore on the same file
system as the real ones, and its labels keep it out of the node's volume inventory. A host path is
restored on its own file system, so that volume only records where its staging copy is.
"""

import asyncio
import shutil
import stat
from contextlib import suppress
from functools import partial
from pathlib import Path

from docker import APIClient
from docker.errors import NotFound

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import data_kind, engine_name, nonlocal_data_reason
from swarmpy.core.storage.backups.transfers import COPY_ID
from swarmpy.errors import WrongState
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.volumes import (
    LOCAL,
    STAGING_LABEL,
    inspect_volume,
    is_in_use,
    subvolume_of,
    volume_labels,
)
from swarmpy.runtime.pause.docker import running_users
from swarmpy.runtime.pause.pauses import volume_keys
from swarmpy.runtime.storage.btrfs.lazy import LazyPools
from swarmpy.runtime.storage.host_paths import UNFINISHED
from swarmpy.runtime.storage.volume_data import host_directory

DIRECTORY_LABEL = "swarmpy.staging-directory"


class EngineVolumeDirectories:
    """Implements `VolumeDirectories`."""

    def __init__(self, engine: Engine, node_id: str, pools: LazyPools) -> None:
        self._pools = pools
        self._engine = engine
        self._node_id = node_id

    async def find(self, volume: Volume) -> Path | None:
        if data_kind(volume).is_host_path:
            self._require_local(VolumeSpec(name=volume.spec.name))
            return await asyncio.to_thread(host_directory.find, volume.host_path.path)
        self._require_local(volume.spec)
        found = await inspect_volume(self._engine, engine_name(volume))
        if found is not None and subvolume_of(found):
            return await self._pools.volumes.data_of(found)
        return None if found is None else await self._directory(found)

    async def create(self, volume: Volume, identity: str) -> Path:
        if data_kind(volume).is_host_path:
            return await asyncio.to_thread(host_directory.location, volume.host_path.path)
        if is_subvolume(volume) or await self._pools.are_in_use():
            await self._pools.volumes.prepare_for_commit(volume, identity)
        labels = volume_labels(volume, self._node_id, identity)
        return await self.find(volume) or await self._create(engine_name(volume), labels)

    async def in_use(self, volume: Volume) -> bool:
        if data_kind(volume).is_host_path:
            work = partial(running_users, names=volume_keys([volume]))
            return bool(await self._engine.call("list the containers that use a path", work))
        return await is_in_use(self._engine, volume)

    async def find_staging(self, staging: Staging) -> Path | None:
        found = await inspect_volume(self._engine, self._staging_name(staging))
        if directory := await _staged_on_host(found):
            return directory
        return await (self._find_in_pool(staging) if found is None else self._directory(found))

    async def create_staging(self, volume: Volume, staging: Staging) -> Path:
        name, labels = self._staging_name(staging), {STAGING_LABEL: self._node_id}
        is_path = data_kind(volume).is_host_path
        is_disk = is_path and await asyncio.to_thread(
            host_directory.is_own_disk, volume.host_path.path
        )
        if is_path and staging.id != COPY_ID and not is_disk:
            parent = await asyncio.to_thread(host_directory.staging_parent, volume.host_path)
            directory = parent / f"{UNFINISHED}{staging.id}"
            await self._create(name, {**labels, DIRECTORY_LABEL: str(directory)})
            await asyncio.to_thread(directory.mkdir, 0o700, exist_ok=True)
            return directory
        if not is_path and await self._belongs_in_pool(volume):
            return await self._pools.volumes.create_staging(volume, staging)
        return await self._create(name, labels)

    async def remove_staging(self, staging: Staging) -> None:
        found = await inspect_volume(self._engine, self._staging_name(staging))
        if directory := await _staged_on_host(found):
            await asyncio.to_thread(shutil.rmtree, directory)
        if found is None:
            if directory := await self._find_in_pool(staging):
                await self._pools.volumes.remove_staging(staging, directory)
            return

        def remove(client: APIClient) -> None:
            with suppress(NotFound):
                client.remove_volume(self._staging_name(staging))

        await self._engine.call("remove a staging volume", remove)

    async def staged(self) -> list[Staging]:
        filters = {"label": f"{STAGING_LABEL}={self._node_id}"}
        found = await self._engine.call("list its volumes", lambda c: c.volumes(filters=filters))
        names = sorted(item["Name"].split(".") for item in found["Volumes"] or ())
        in_pools = await self._pools.volumes.staged() if await self._pools.are_in_use() else []
        return [Staging(*name[-2:]) for name in names if len(name) == 4] + in_pools

    async def _belongs_in_pool(self, volume: Volume) -> bool:
        """The engine's record decides for a volume that exists."""
        if not (is_subvolume(volume) or await self._pools.are_in_use()):
            return False
        found = await self._pools.volumes.lookup(volume)
        return is_subvolume(volume) if found is None else subvolume_of(found) is not None

    async def _find_in_pool(self, staging: Staging) -> Path | None:
        are_in_use = await self._pools.are_in_use()
        return await self._pools.volumes.find_staging(staging) if are_in_use else None

    def _staging_name(self, staging: Staging) -> str:
        return f"swarmpy-staging.{self._node_id}.{staging.volume_id}.{staging.id}"

    async def _create(self, name: str, labels: dict[str, str]) -> Path:
        found = await self._engine.change(
            f"create volume {name}", lambda client: client.create_volume(name, LOCAL, labels=labels)
        )
        return await self._directory(found)

    async def _directory(self, found: Json) -> Path:
        """The engine's record decides: a volume that existed before may differ from its spec."""
        name, directory = found["Name"], Path(found["Mountpoint"])
        self._require_local(VolumeSpec(name=name, driver=found["Driver"], options=found["Options"]))
        try:
            status = await asyncio.to_thread(directory.lstat)
        except OSError as error:
            raise WrongState(
                f"cannot access volume {name!r} at {directory}: {error.strerror}",
                remedy="run the daemon as root on the Docker Engine's host",
            ) from error
        if not stat.S_ISDIR(status.st_mode):
            raise WrongState(f"cannot copy volume {name!r}: {directory} is not a directory")
        return directory

    def _require_local(self, spec: VolumeSpec) -> None:
        reason = nonlocal_data_reason(spec)
        if not reason and not self._engine.is_local:
            reason = f"the Docker Engine at {self._engine.url} is not on a local socket"
        if reason:
            raise WrongState(
                f"cannot copy volume {spec.name!r}: {reason}",
                remedy="use the tools of the storage system, or a task that mounts the volume",
            )


async def _staged_on_host(found: Json | None) -> Path | None:
    """Return the directory that a staging volume records, if it exists."""
    path = Path(((found or {}).get("Labels") or {}).get(DIRECTORY_LABEL, ""))
    is_staging = path.name.startswith(UNFINISHED)
    return await asyncio.to_thread(host_directory.find, str(path)) if is_staging else None
