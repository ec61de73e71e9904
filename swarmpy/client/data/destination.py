"""Writes a file or a directory from a backup to the client's disk. All functions block.

The data goes to a private directory beside the destination, and gets its name when it is complete.
A backup's content comes from containers, so an entry is only ever created, never replaced, and only
in a directory that the same download has created. No symbolic link is therefore followed.
"""

import os
import queue
import re
import secrets
import shutil
import sys
import tarfile
import threading
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import IO, Final, cast

from swarmpy.core.storage.backups.files import shown_path
from swarmpy.errors import AlreadyExists, StorageCorrupt
from swarmpy.pb.backup_files_pb2 import VOLUME_FILE_TYPE_DIRECTORY, VolumeFile

QUEUED_CHUNKS: Final = 4
COPY_BYTES: Final = 1 << 16
_NOT_UTF8: Final = "[\udc80-\udcff]"
_INVALID_IN_NAMES: Final = {
    "darwin": re.compile(_NOT_UTF8),
    "win32": re.compile(
        rf'{_NOT_UTF8}|[\x00-\x1f<>:"\\|?*]|[. ]\Z'
        r"|\A(?=(?:CON|PRN|AUX|NUL|CONIN\$|CONOUT\$|(?:COM|LPT)[0-9¹²³]) *(?:\.|\Z)).",
        re.IGNORECASE,
    ),
}
"""By platform. The second line matches the first letter of a device's name."""


def local_name(name: bytes, platform: str = sys.platform) -> str:
    """Return a name with %XX in place of each byte that the platform does not allow there."""
    if platform not in _INVALID_IN_NAMES:
        return os.fsdecode(name)
    return _INVALID_IN_NAMES[platform].sub(
        lambda match: f"%{match[0].encode(errors='surrogateescape')[0]:02X}",
        name.decode(errors="surrogateescape"),
    )


def free_path(destination: Path, source: bytes) -> Path:
    """Return the path that `source` gets. Raises AlreadyExists if something is there."""
    if source and destination.is_dir():
        destination /= local_name(source.rpartition(b"/")[2])
    if os.path.lexists(destination):
        raise _exists(destination)
    return destination


class Destination:
    """Takes a file's content or a directory's tar archive. The caller always calls `close`."""

    def __init__(self, path: Path, platform: str = sys.platform) -> None:
        self.left_out: list[bytes] = []
        """The paths of the links and special files that were not created."""
        self._path = path
        self._platform = platform
        self._staging = path.parent / f".swarmpy-{secrets.token_hex(6)}.partial"
        self._item = self._staging / "item"
        self._source = VolumeFile()
        self._chunks = _Chunks()
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._run, name="swarmpy-download", daemon=True)

    def start(self, source: VolumeFile) -> None:
        self._source = source
        self._staging.mkdir(0o700)
        self._thread.start()

    def write(self, data: bytes) -> None:
        """Raises the error that earlier data has caused."""
        if self._error is not None:
            raise self._error
        if data:
            self._chunks.queue.put(data)

    def publish(self) -> None:
        """Give the data its name. Raises AlreadyExists if that has been taken meanwhile."""
        self._finish()
        if self._error is not None:
            raise self._error
        # Unlike a rename, a link cannot replace a file. Directories and FAT have no hard links.
        with suppress(OSError):
            os.link(self._item, self._path)
            return
        if os.path.lexists(self._path):
            raise _exists(self._path)
        self._item.rename(self._path)

    def close(self) -> None:
        self._finish()
        shutil.rmtree(self._staging, ignore_errors=True)

    def _finish(self) -> None:
        if self._thread.is_alive():
            self._chunks.queue.put(b"")
            self._thread.join()

    def _run(self) -> None:
        source, content = self._source, cast("IO[bytes]", self._chunks)
        try:
            if source.type == VOLUME_FILE_TYPE_DIRECTORY:
                self._unpack(content)
            else:
                _create_file(self._item, content, source.mode, source.modified_at_ms / 1000)
                with self._item.open("rb+") as file:
                    os.fsync(file.fileno())
        except tarfile.TarError as error:
            self._error = StorageCorrupt(
                f"the backup's archive is invalid: {error}", remedy="swarmpy repository check"
            )
        except Exception as error:  # noqa: BLE001  raised in the caller's thread
            self._error = error
        while self._chunks.read(COPY_BYTES):  # `write` must not block on a full queue
            pass

    def _unpack(self, content: IO[bytes]) -> None:
        _create_directory(self._item, self._source.mode)
        directories = {self._source.path: self._item}
        with tarfile.open(fileobj=content, mode="r|", encoding="utf-8") as archive:
            while (member := archive.next()) is not None:
                archive.members.clear()  # type: ignore[attr-defined]  # it would keep every entry
                source = member.name.encode(errors="surrogateescape")
                parent, _, name = source.rpartition(b"/")
                if parent not in directories or name in {b"", b".", b".."}:
                    raise tarfile.ReadError(f"'{shown_path(source)}' is outside its directory")
                path = directories[parent] / local_name(name, self._platform)
                try:
                    self._create(archive, member, source, path)
                except FileExistsError:
                    raise AlreadyExists(
                        f"cannot create '{shown_path(source)}': another file of the backup has "
                        "the same name on this file system",
                        remedy="download the files one by one, or an archive with --output -",
                    ) from None
                if member.isdir():
                    directories[source] = path

    def _create(
        self, archive: tarfile.TarFile, member: tarfile.TarInfo, source: bytes, path: Path
    ) -> None:
        if member.isdir():
            _create_directory(path, member.mode)
        elif member.isreg() and (content := archive.extractfile(member)) is not None:
            _create_file(path, content, member.mode, member.mtime)
        elif member.issym() and self._may_link(path, member.linkname):
            path.symlink_to(member.linkname)
        else:
            self.left_out.append(source)

    def _may_link(self, path: Path, target: str) -> bool:
        """Return whether a link stays inside the download. Windows needs a privilege for links."""
        if self._platform == "win32" or not target or target.startswith("/"):
            return False
        names = [name for name in target.split("/") if name not in {"", "."}]
        levels_up = len(list(takewhile(lambda name: name == "..", names)))
        depth = len(path.parent.relative_to(self._item).parts)
        # After the name of another link, ".." can lead anywhere.
        return levels_up <= depth and ".." not in names[levels_up:]


class _Chunks:
    """A file that reads from a queue, until an empty chunk."""

    def __init__(self) -> None:
        self.queue: queue.Queue[bytes] = queue.Queue(QUEUED_CHUNKS)
        self._rest = memoryview(b"")
        self._has_ended = False

    def read(self, size: int) -> bytes:
        if not self._rest and not self._has_ended:
            self._rest = memoryview(self.queue.get())
            self._has_ended = not self._rest
        data, self._rest = self._rest[:size], self._rest[size:]
        return bytes(data)


def _create_directory(path: Path, mode: int) -> None:
    path.mkdir(mode & 0o777 | 0o700)


def _create_file(path: Path, content: IO[bytes], mode: int, modified_at_s: float) -> None:
    """The owner can always read and write the file, and it has no set-id bit."""

    def opener(name: str, flags: int) -> int:
        return os.open(name, flags, mode & 0o777 | 0o600)

    with open(path, "xb", opener=opener) as file:
        shutil.copyfileobj(content, file, COPY_BYTES)
    with suppress(OSError, OverflowError):  # not every file system can store every time
        os.utime(path, (modified_at_s, modified_at_s))


def _exists(path: Path) -> AlreadyExists:
    return AlreadyExists(
        f"cannot write {path}: it already exists", remedy="choose a name that is not in use"
    )
