"""Finds the files of a rebuilt image that an anonymous volume hides.

The engine fills a volume only while it is empty, so it keeps the files of the first image. They
keep their modification times, which tells them from the files that tasks have written since.
"""

import asyncio
import os
import posixpath
import stat
import tarfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import IO, Final

import structlog
from docker import APIClient
from docker.errors import APIError, NotFound
from urllib3.exceptions import HTTPError

from swarmpy.core.findings.causes import coded
from swarmpy.pb.causes_pb2 import CAUSE_HIDDEN_IMAGE_FILES
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.exits import parse_time_s
from swarmpy.runtime.docker.images.pull import engine_url
from swarmpy.runtime.storage.volume_tree import HANDLE, descriptor_path

log = structlog.get_logger()

COMPARISON_S: Final = 2.0
"""How long the comparison of one volume may delay a task, whose predecessor may have stopped."""
ENGINE_TIMEOUT_S: Final = 10.0
NAMES_MAX: Final = 3
REMEMBERED_MAX: Final = 1000
_CHUNK_BYTES: Final = 1 << 16


class HiddenFiles:
    def __init__(self, engine: Engine, node_id: str) -> None:
        self._engine = engine
        self._probe_name = f"swarmpy-image-files-{node_id}"
        self._lock = asyncio.Lock()
        self._up_to_date: set[tuple[str, str]] = set()
        """(volume, image id) of the comparisons that found nothing, so that restarts skip them."""

    async def warnings(self, image: str, volumes: Mapping[str, str]) -> list[str]:
        """Return a warning for each of these volumes, given by target, that hides changed files."""
        if not (volumes and self._engine.is_local):
            return []
        async with self._lock:
            return await self._engine.change(
                "read the files of an image", lambda client: self._warnings(client, image, volumes)
            )

    def _warnings(self, client: APIClient, image: str, volumes: Mapping[str, str]) -> list[str]:
        found = []
        for target, volume in sorted(volumes.items()):
            try:
                names = self._compare(client, image, target, volume)
            except (APIError, HTTPError, OSError, tarfile.TarError) as error:
                log.info("image_files_not_compared", volume=volume, error=str(error))
                continue
            if names:
                text = (
                    f"the anonymous volume at {target} hides files that the image has changed, "
                    f"such as {', '.join(names)}"
                )
                found.append(coded(CAUSE_HIDDEN_IMAGE_FILES, text))
        return found

    def _compare(self, client: APIClient, image: str, target: str, volume: str) -> list[str]:
        inspected: Json = client.inspect_image(image)  # type: ignore[no-untyped-call]
        key = volume, inspected["Id"]
        if key in self._up_to_date:
            return []
        root = Path(client.inspect_volume(volume)["Mountpoint"])
        # Before Engine 24, a volume's CreatedAt follows the changes of its content.
        filled_s = root.parent.stat().st_mtime
        if _arrived_s(inspected) < filled_s or not any(root.iterdir()):
            return []
        with suppress(NotFound), self._archive(client, inspected["Id"], target) as archive:
            if names := list(islice(hidden_files(archive, root, filled_s), NAMES_MAX)):
                return names
        if len(self._up_to_date) >= REMEMBERED_MAX:
            self._up_to_date.clear()
        self._up_to_date.add(key)
        return []

    @contextmanager
    def _archive(self, client: APIClient, image: str, path: str) -> Iterator[tarfile.TarFile]:
        """Yield a directory of an image, or raise NotFound. Only a container provides its files."""
        body = {"Image": image, "Entrypoint": ["true"], "HostConfig": {"NetworkMode": "none"}}
        self._remove_probe(client)  # left over by a crash
        client.create_container_from_config(body, self._probe_name)  # type: ignore[no-untyped-call]
        with ExitStack() as cleanup:
            cleanup.callback(self._remove_probe, client)
            response = client.get(
                engine_url(client, f"/containers/{self._probe_name}/archive"),
                params={"path": f"{path}/."},
                headers={"Accept-Encoding": "identity"},
                stream=True,
                timeout=ENGINE_TIMEOUT_S,
            )
            cleanup.enter_context(response)
            if response.status_code == 404:
                raise NotFound(path)
            response.raise_for_status()
            # With `stream`, it keeps no list of the members.
            with tarfile.open(fileobj=response.raw, mode="r|", stream=True) as archive:  # type: ignore[call-overload]
                yield archive

    def _remove_probe(self, client: APIClient) -> None:
        with suppress(NotFound):
            client.remove_container(self._probe_name, v=True)


def _arrived_s(image: Json) -> float:
    """A reproducible build has a fixed time of creation, so the time of its tag counts too."""
    times = (image.get("Created"), (image.get("Metadata") or {}).get("LastTagTime"))
    return max((parse_time_s(text) for text in times if text), default=0.0)


def hidden_files(archive: tarfile.TarFile, volume: Path, filled_s: float) -> Iterator[str]:
    """Yield the files in an image's directory of which a volume has an earlier version, or none."""
    deadline_s = time.monotonic() + COMPARISON_S
    for member in archive:
        if time.monotonic() > deadline_s:
            return
        name = posixpath.normpath(member.name)
        if member.isreg() and _is_hidden(archive, member, volume, name, filled_s):
            yield name if name.isprintable() else ascii(name)


def _is_hidden(
    archive: tarfile.TarFile, member: tarfile.TarInfo, volume: Path, name: str, filled_s: float
) -> bool:
    try:
        with _opened(volume, name) as path:
            found = path.stat()
            if not stat.S_ISREG(found.st_mode) or found.st_mtime >= filled_s:
                return False  # a task has written it, so it is data
            if found.st_size != member.size:
                return True
            packed = archive.extractfile(member)
            assert packed is not None, "it is a regular file"
            with path.open("rb") as file:
                return not _has_same_content(packed, file)
    except FileNotFoundError:
        return member.mtime >= int(filled_s)  # a task may have deleted an older one
    except NotADirectoryError:
        return False  # a parent is a link or a file in the volume


def _has_same_content(file: IO[bytes], other: IO[bytes]) -> bool:
    while chunk := file.read(_CHUNK_BYTES):
        if chunk != other.read(len(chunk)):
            return False
    return True


@contextmanager
def _opened(volume: Path, name: str) -> Iterator[Path]:
    """Yield a path to an entry of a volume. A task's symbolic links are not followed."""
    with ExitStack() as descriptors:
        descriptor = os.open(volume, os.O_PATH)
        descriptors.callback(os.close, descriptor)
        for part in name.split("/"):
            descriptor = os.open(part, HANDLE, dir_fd=descriptor)
            descriptors.callback(os.close, descriptor)
        yield descriptor_path(descriptor)
