"""Measures what the Docker Engine stores, and removes the images that this node pulled."""

import asyncio
import contextlib
import socket
import struct
import tomllib
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

import psutil
from docker import APIClient
from docker.errors import APIError, NotFound
from requests.exceptions import Timeout

from swarmpy.core.container.cleanup import image_key
from swarmpy.core.container.images import canonical_repository
from swarmpy.core.model.volumes import GENERATED_NAME
from swarmpy.errors import WrongState
from swarmpy.interfaces import Clock, DiskSpace
from swarmpy.pb.storage_pb2 import (
    FileSystemUsage,
    NodeStorage,
    StoredContainer,
    StoredImage,
    UsageTotal,
)
from swarmpy.runtime.disk_space import disk_space
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import NODE_LABEL, TASK_LABEL, Json
from swarmpy.runtime.docker.images.pull import engine_url, error_text
from swarmpy.runtime.docker.images.records import PullRecord, PullRecords
from swarmpy.runtime.docker.listing import STOPPED

MEASURE_TIMEOUT_S = 10
"""The engine reads every volume and writable layer to measure them. This time includes listing the
images, so that a slow engine's report reaches the leader without sizes rather than too late."""
CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
CONTAINERD_CONFIG = Path("/etc/containerd/config.toml")
CONTAINERD_ROOT = "/var/lib/containerd"
CONTAINERD_DATABASE = "/io.containerd.metadata.v1.bolt/meta.db"


class EngineStorage:
    """The disk usage of one node's engine."""

    def __init__(self, engine: Engine, node_id: str, records: PullRecords, clock: Clock) -> None:
        self._engine = engine
        self._node_id = node_id
        self._records = records
        self._clock = clock
        self._roots: list[str] | None = None

    def forget_configuration(self) -> None:
        """Look up the engine's directories again, as it may have restarted with other ones."""
        self._roots = None

    async def disks(self) -> list[DiskSpace]:
        """Return the engine's file systems, that of the images first; [] if it is remote."""
        if self._roots is None:
            self._roots = await self._engine.call(
                "report its data directory", lambda client: data_roots(client.info())
            )
        return await asyncio.to_thread(_file_systems, self._roots)

    async def inventory(self, *, measure: bool) -> NodeStorage:
        deadline_s = self._clock.monotonic() + MEASURE_TIMEOUT_S
        disks = await self.disks()
        data_root = Path((self._roots or [""])[-1])
        storage = await self._engine.call(
            "list images",
            lambda client: self._inventory(client, data_root, deadline_s, measure=measure),
        )
        storage.file_systems.extend(
            FileSystemUsage(path=one.path, total_bytes=one.total_bytes, free_bytes=one.free_bytes)
            for one in disks
        )
        return storage

    async def remove_image(self, image_id: str) -> None:
        await self._engine.change(
            f"remove image {image_id}",
            lambda client: self._remove_image(client, image_id),
            pool=self._engine.removals,
        )

    def _inventory(
        self, client: APIClient, data_root: Path, deadline_s: float, *, measure: bool
    ) -> NodeStorage:
        records = self._records.all()  # before the listing, which must not miss a newer pull
        containers: list[Json] = client.containers(all=True)
        images = _list_images(client) if records or measure else []
        users = Counter(container["ImageID"] for container in containers)
        self._records.forget(records.keys() - {image["Id"] for image in images})
        self._records.mark_used(users)
        parents, now_s = {image.get("ParentId") for image in images}, self._clock.now()
        storage = NodeStorage()
        sizes = _measure(client, storage, deadline_s - self._clock.monotonic()) if measure else {}
        for image in images:
            key, names, record = image["Id"], _names(image), records.get(image["Id"])
            is_pulled = key not in parents and is_only_pulled(names, record)
            if is_pulled or (measure and (names or key not in parents)):
                unused_s = 0.0 if record is None or users[key] else now_s - record.used_at_s
                storage.images.append(
                    StoredImage(
                        id=key,
                        names=names,
                        size_bytes=sizes.get(key, image["Size"]),
                        pulled=is_pulled,
                        containers=users[key],
                        unused_s=max(0.0, unused_s),
                    )
                )
        for container in containers:
            labels, key = container.get("Labels") or {}, container["Id"]
            if labels.get(NODE_LABEL) == self._node_id and TASK_LABEL in labels:
                log_bytes = _log_bytes(data_root / "containers" / key) if measure else 0
                storage.containers.append(_stored(container, sizes.get(key, 0), log_bytes))
        return storage

    def _remove_image(self, client: APIClient, image_id: str) -> None:
        """Remove an image without force, unless something has claimed it since it was listed."""
        with contextlib.suppress(NotFound):
            names = _names(client.inspect_image(image_id))  # type: ignore[no-untyped-call]
            if not is_only_pulled(names, self._records.all().get(image_id)):
                raise WrongState(f"image {image_id} was not pulled by this node, or was tagged")
            if any(item["ImageID"] == image_id for item in client.containers(all=True)):
                raise WrongState(f"image {image_id} is used by a container")
            try:
                client.remove_image(image_id, noprune=True)
            except APIError as error:
                if "multiple repositories" not in str(error.explanation):
                    raise
                # An image with several names can be removed by id only with force.
                for name in names:
                    with contextlib.suppress(NotFound):
                        client.remove_image(name, noprune=True)
        self._records.forget([image_id])


def is_only_pulled(names: list[str], record: PullRecord | None) -> bool:
    """Return whether this node brought the image to the engine, and gave it all of its names."""
    if record is None or not record.owned:
        return False
    repositories = set(map(canonical_repository, record.references))
    tags = set(map(image_key, record.references))
    return all(
        canonical_repository(name) in repositories if "@" in name else image_key(name) in tags
        for name in names
    )


def _list_images(client: APIClient) -> list[Json]:
    """Return all images, with all of their names.

    The containerd image store does not download a layer that it has already unpacked. It lists
    such an image with a bare digest, only one of its tags, and no parent.
    """
    images: list[Json] = client.images(all=True)
    for image in images:
        if image["Id"] in (image.get("RepoDigests") or ()):
            with contextlib.suppress(NotFound):
                found = client.inspect_image(image["Id"])  # type: ignore[no-untyped-call]
                image.update({key: found.get(key) for key in ("RepoTags", "RepoDigests")})
                image["ParentId"] = found.get("Parent", "")
    return images


def _names(image: Json) -> list[str]:
    """Return an image's names, without the placeholders and bare digests that engines list."""
    listed = (*(image.get("RepoTags") or ()), *(image.get("RepoDigests") or ()))
    return [name for name in dict.fromkeys(listed) if not name.startswith(("<none>", "sha256:"))]


def _stored(container: Json, size_bytes: int, log_bytes: int) -> StoredContainer:
    task_id = container["Labels"][TASK_LABEL]
    volumes = [mount.get("Name") or "" for mount in container.get("Mounts") or ()]
    return StoredContainer(
        task_id=task_id,
        image_id=container["ImageID"],
        running=container["State"] not in STOPPED,
        has_own_volumes=any(
            GENERATED_NAME.fullmatch(name) or name.startswith(f"swarmpy-{task_id}-")
            for name in volumes
        ),
        size_bytes=size_bytes,
        log_bytes=log_bytes,
    )


def _measure(client: APIClient, storage: NodeStorage, timeout_s: float) -> Mapping[str, int]:
    """Set the totals of `storage`, and return the unshared size of each image and container."""
    url, response = engine_url(client, "/system/df"), None
    if timeout_s > 0:
        with contextlib.suppress(Timeout):
            response = client.get(url, params={"verbose": "true"}, timeout=timeout_s)
    if response is None:
        storage.warnings.append(f"the engine measured no sizes within {MEASURE_TIMEOUT_S} s")
        return {}
    if not response.ok:
        storage.warnings.append(f"the engine measured no sizes: {error_text(response)}")
        return {}
    found = response.json()
    # API 1.52 moved the lists and totals into one object per type, with items only if verbose.
    images, containers, volumes = (
        found.get(f"{kind}s") or (found.get(f"{kind}Usage") or {}).get("Items") or []
        for kind in ("Image", "Container", "Volume")
    )
    total_bytes = found.get("LayersSize") or (found.get("ImageUsage") or {}).get("TotalSize")
    storage.images_bytes = total_bytes or 0
    usages = [volume.get("UsageData") or {} for volume in volumes]
    storage.volumes.CopyFrom(
        UsageTotal(
            count=len(usages),
            active=sum(usage.get("RefCount", 0) > 0 for usage in usages),
            size_bytes=sum(max(0, usage.get("Size", 0)) for usage in usages),
        )
    )
    return {
        **{one["Id"]: max(0, one["Size"] - max(0, one.get("SharedSize", 0))) for one in images},
        **{one["Id"]: one.get("SizeRw") or 0 for one in containers},
    }


def _log_bytes(directory: Path) -> int:
    """Return the size of a container's log files; 0 if this user may not read them."""
    try:
        files = [*directory.glob("*.log*"), *directory.glob("local-logs/*")]
        return sum(file.stat().st_size for file in files)
    except OSError:
        return 0


def data_roots(info: Json) -> list[str]:
    """Return an engine's data directories: that of its images first, its own root last."""
    root = str(info["DockerRootDir"])
    if ["driver-type", "io.containerd.snapshotter.v1"] not in (info.get("DriverStatus") or ()):
        return [root]
    address = (info.get("Containerd") or {}).get("Address") or CONTAINERD_SOCKET
    found = _running_containerd_root(address)
    if not found and address == CONTAINERD_SOCKET:
        found = _configured_containerd_root()
    return [found, root] if found else [root]


def _running_containerd_root(address: str) -> str:
    """Return the root of the containerd at a socket, which the engine does not report.

    It is the directory of the database that the process has open. Returns "" unless run as root.
    """
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(1)
            connection.connect(address)
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        files = psutil.Process(struct.unpack("3i", credentials)[0]).open_files()
    except OSError, AttributeError, psutil.Error:  # SO_PEERCRED exists only on Linux
        return ""
    databases = (file.path for file in files if file.path.endswith(CONTAINERD_DATABASE))
    return next(databases, "").removesuffix(CONTAINERD_DATABASE)


def _configured_containerd_root() -> str:
    try:
        return str(tomllib.loads(CONTAINERD_CONFIG.read_text()).get("root") or CONTAINERD_ROOT)
    except OSError, ValueError:
        return CONTAINERD_ROOT


def _file_systems(roots: list[str]) -> list[DiskSpace]:
    """Return each file system once, under the last of its roots. Skips those of another host."""
    by_device: dict[int, DiskSpace] = {}
    for root in roots:
        with contextlib.suppress(FileNotFoundError):
            by_device[Path(root).stat().st_dev] = disk_space(root)
    return list(by_device.values())
