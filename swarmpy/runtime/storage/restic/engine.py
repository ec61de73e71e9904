"""Implements `BackupEngine` with restic 0.14 or later."""

import asyncio
import io
import json
import os
import re
import stat
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final

from swarmpy.core.storage.backups.order import oldest_first, position
from swarmpy.core.storage.backups.repositories import local_path, shown_location
from swarmpy.core.storage.backups.snapshots import EMPTY_TAG, ROOT_TAG, Snapshot
from swarmpy.core.storage.backups.unreadable import report_unreadable
from swarmpy.errors import (
    InUse,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    TimedOut,
    WrongState,
)
from swarmpy.interfaces import Clock
from swarmpy.interfaces.backups import Content, Saved
from swarmpy.pb.backup_files_pb2 import VolumeFile
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.runtime.disk_space import disk_space
from swarmpy.runtime.storage.btrfs.support import is_btrfs
from swarmpy.runtime.storage.restic.errors import (
    detail,
    failure,
    unreadable_ids,
    unreadable_snapshot,
)
from swarmpy.runtime.storage.restic.listing import lines_of, listed_files
from swarmpy.runtime.storage.restic.process import READ_BYTES, Command, running
from swarmpy.runtime.storage.restic.raw_links import LINKS_MAX, link_tags, restore_links
from swarmpy.runtime.storage.restic.spool import spooled
from swarmpy.runtime.storage.restic.top_directory import apply_tags, directory_tags
from swarmpy.runtime.storage.survey import path_facts
from swarmpy.runtime.storage.volume_data.tree_writer import reserve_bytes
from swarmpy.system.linux import memory_file

OPEN_S: Final = 25.0
LIST_S: Final = 600.0
STALL_S: Final = 1800.0
"""How long a backup or a dump may make no progress."""
MAINTENANCE_S: Final = 6 * 3600.0
"""The limit for commands that keep all backups waiting. An interrupted prune damages nothing."""
LOCK_WAITS_S: Final = (0.0, 2.0, 4.0, 8.0, 16.0, 30.0)
UPLOAD_WAIT_S: Final = 2.0
"""Some storage, such as `rclone serve restic`, lists a file that another backup is still writing.
It looks damaged until then."""
MAX_KEYS: Final = 10
"""restic tries the keys one by one, and at most 20."""
IDS_PER_COMMAND: Final = 1000
CACHED_SNAPSHOT_S: Final = 7 * 86400.0
"""How long a snapshot's record stays in the cache. restic downloads it again if it needs it."""
EMPTY_FILE: Final = ".swarmpy-empty"
"""restic refuses to save nothing, so the snapshot of an empty directory has this file."""


class Restic:
    def __init__(self, cache: Path, clock: Clock) -> None:
        self._cache = cache.absolute()
        self._clock = clock
        self._local_ids: dict[bytes, str] = {}
        """Repository ids by the encrypted content of their config files."""

    async def open(self, access: RepositoryAccess) -> str:
        output = await self._run("open", access, ["cat", "config", "--no-lock"], OPEN_S)
        found = str(_parse(output[output.find(b"{") :])["id"])
        _require_id(access, found)
        return found

    async def init(self, access: RepositoryAccess) -> str:
        await self._run("create a repository at", access, ["init"], 2 * OPEN_S)
        return await self.open(access)

    async def add_password(self, access: RepositoryAccess, password: str) -> bool:
        async def add() -> bool:
            keys = await self._run("list the keys of", access, ["key", "list", "--json"], LIST_S)
            listed = _parse(keys[keys.find(b"[{") :])
            access.key_hint = next((key["id"] for key in listed if key["current"]), "")
            if len(listed) >= MAX_KEYS:
                return False
            with memory_file(f"{password}\n".encode()) as path, io.FileIO(path) as file:
                async with running(access, ["key", "add"], self._cache, stdin=file) as command:
                    try:
                        async with asyncio.timeout(LIST_S):
                            await command.stdout.read()
                            code = await command.wait()
                    except TimeoutError:
                        raise _timed_out("add a key to", access, command, LIST_S) from None
            if code:
                raise failure("add a key to", access, command.stderr_lines)
            return True

        return await self._locking(access, add)

    async def backup(
        self, access: RepositoryAccess, directory: Path, tags: Mapping[str, str], at_ms: int
    ) -> Saved:
        try:
            root_tags = await asyncio.to_thread(directory_tags, directory)
            links = await asyncio.to_thread(link_tags, directory)
            is_empty = await asyncio.to_thread(_is_empty, directory)
        except OSError as error:
            raise WrongState(f"cannot read {directory}: {error.strerror}") from error
        if len(links) > LINKS_MAX:
            await self._require_raw_links(access, directory)
            links = {}
        tags = {**tags, **root_tags, **links}
        if is_empty:
            tags[EMPTY_TAG] = "true"
            saved = await self.backup_stream(access, EMPTY_FILE, _empty_notice, tags, at_ms)
            return replace(saved, data_bytes=0)
        arguments = [*_backup_arguments(tags, at_ms), "."]
        before = await asyncio.to_thread(_version, directory)
        saved = await self._locking(access, partial(self._save, access, arguments, directory, None))
        # restic misses the loss of files that it has not listed yet, as by `docker volume prune`.
        if await asyncio.to_thread(_version, directory) != before:
            cause = WrongState(f"{directory} was changed or removed during its backup")
            await self._remove_incomplete(access, saved.snapshot_id, cause)
            raise cause
        return saved

    async def _require_raw_links(self, access: RepositoryAccess, directory: Path) -> None:
        output = await self._run("write to", access, ["version"], OPEN_S)
        if re.match(rb"restic 0\.1[0-5]\.", output):
            raise WrongState(
                f"this restic cannot save {directory}: more than {LINKS_MAX} of its symbolic links "
                "have a target that is not UTF-8",
                remedy="install restic 0.16 or later on that node",
            )

    async def backup_stream(
        self,
        access: RepositoryAccess,
        name: str,
        content: Content,
        tags: Mapping[str, str],
        at_ms: int,
    ) -> Saved:
        arguments = [*_backup_arguments(tags, at_ms), "--stdin", f"--stdin-filename={name}"]
        async with spooled(content, self._cache) as file:
            return await self._locking(access, partial(self._save, access, arguments, None, file))

    async def snapshots(
        self,
        access: RepositoryAccess,
        tags: Mapping[str, str],
        on_unreadable: Callable[[str], None] | None = None,
    ) -> list[Snapshot]:
        await self._require_same(access)
        arguments = ["snapshots", "--json", "--no-lock", *_tag_arguments(tags)]
        output, lines = await self._execute("list the snapshots in", access, arguments, LIST_S)
        unreadable = unreadable_ids(access, lines)
        report_unreadable(unreadable, shown_location(access.location), on_unreadable)
        found = (_snapshot(item) for item in _parse(output) or ())
        matching = (item for item in found if tags.items() <= item.tags.items())
        return oldest_first(matching, position)

    async def restore(self, access: RepositoryAccess, snapshot: Snapshot, directory: Path) -> None:
        if EMPTY_TAG not in snapshot.tags:
            arguments = ["restore", "--no-lock", f"--target={directory}"]
            # restic does not record holes, so every long run of zeros becomes one. That loses a
            # preallocation, but filled holes may not fit the disk that the volume came from.
            if b"--sparse" in await self._run("restore from", access, ["help", "restore"], OPEN_S):
                arguments.append("--sparse")
            else:
                await self._require_room(access, snapshot, directory)
            try:
                await self._run("restore from", access, [*arguments, "--", snapshot.id], None)
            except StorageFull as error:
                raise StorageFull(
                    f"cannot restore snapshot {snapshot.id[:8]}: the node's disk is full",
                    remedy="free space on the node: it needs room for a complete new copy",
                ) from error
        if ROOT_TAG in snapshot.tags:
            try:
                await asyncio.to_thread(restore_links, directory, snapshot.tags)
                await asyncio.to_thread(apply_tags, directory, snapshot.tags)
            except (OSError, ValueError, OverflowError) as error:
                raise WrongState(f"cannot restore the metadata of {directory}: {error}") from error

    async def size_bytes(self, access: RepositoryAccess, snapshot_id: str) -> int:
        arguments = ["stats", "--json", "--no-lock", "--", snapshot_id]
        output = await self._run("read from", access, arguments, LIST_S)
        return int(_parse(output[output.find(b"{") :])["total_size"])

    def files(
        self, access: RepositoryAccess, snapshot_id: str, path: bytes
    ) -> AsyncGenerator[VolumeFile]:
        def lines(*flags: str) -> AsyncGenerator[bytes]:
            arguments = ["ls", "--no-lock", "--quiet", *flags, "--", snapshot_id]
            return lines_of(self._stream(access, [*arguments, f"/{os.fsdecode(path)}"]))

        async def records() -> AsyncGenerator[Mapping[str, Any]]:
            async with aclosing(lines("--json")) as printed:
                async for line in printed:
                    yield _parse(line)

        return listed_files(records(), lines)

    def dump(self, access: RepositoryAccess, snapshot_id: str, name: str) -> AsyncGenerator[bytes]:
        return self._stream(access, ["dump", "--no-lock", "--quiet", "--", snapshot_id, f"/{name}"])

    async def forget(
        self, access: RepositoryAccess, snapshot_ids: Sequence[str], *, prune: bool
    ) -> None:
        for start in range(0, len(snapshot_ids), IDS_PER_COMMAND):
            arguments = ["forget", "--", *snapshot_ids[start : start + IDS_PER_COMMAND]]
            run = partial(self._run, "remove snapshots from", access, arguments, LIST_S)
            await self._locking(access, run)
        await self._require_removed(access, snapshot_ids)
        if prune:
            arguments = ["prune", "--quiet"]
            await self._locking(
                access, partial(self._run, "prune", access, arguments, MAINTENANCE_S)
            )

    async def check(self, access: RepositoryAccess, *, read_data: bool = False) -> None:
        await self.open(access)
        arguments = ["check", "--quiet", *(["--read-data"] if read_data else [])]
        limit_s = None if read_data else MAINTENANCE_S
        try:
            await self._locking(access, partial(self._run, "verify", access, arguments, limit_s))
        except StorageCorrupt:
            # The cache hides a damaged snapshot from ordinary listings. It has a simpler remedy.
            arguments = ["snapshots", "--json", "--no-lock", "--no-cache"]
            _, lines = await self._execute("list the snapshots in", access, arguments, LIST_S)
            report_unreadable(unreadable_ids(access, lines), shown_location(access.location), None)
            raise

    async def _require_removed(self, access: RepositoryAccess, snapshot_ids: Sequence[str]) -> None:
        """Restic's exit code does not show that the storage has deleted them."""
        arguments = ["list", "snapshots", "--no-lock", "--quiet"]
        listed = await self._run("list the snapshots in", access, arguments, LIST_S)
        removed = tuple(map(str.encode, snapshot_ids))
        if left := [key for key in listed.split() if key.startswith(removed)]:
            raise WrongState(
                f"cannot remove snapshots from {shown_location(access.location)}: the storage "
                f"still has {left[0][:8].decode()}",
                remedy="check that the storage and its credentials allow deletions",
            )

    async def _require_room(
        self, access: RepositoryAccess, snapshot: Snapshot, directory: Path
    ) -> None:
        """Without `--sparse`, every file takes its full length."""
        needed = await self.size_bytes(access, snapshot.id)
        with suppress(OSError):  # the restore reports it
            if needed > (room := await asyncio.to_thread(_room_bytes, directory)):
                raise StorageFull(
                    f"cannot restore snapshot {snapshot.id[:8]}: it needs {needed / 2**20:,.0f} "
                    f"MiB, and the node has room for {room / 2**20:,.0f} MiB",
                    remedy="free space on the node, or if the volume has sparse files, install "
                    "restic 0.15 or later there: older versions fill their holes",
                )

    async def _require_same(self, access: RepositoryAccess) -> None:
        """Refuse a directory that has a different repository on this node than on the others."""
        path = local_path(access.location)
        if not (path and access.restic_id):
            return
        try:
            config = await asyncio.to_thread((Path(path) / "config").read_bytes)
        except OSError:
            return  # restic reports it
        if config not in self._local_ids:
            self._local_ids[config] = await self.open(access)
        _require_id(access, self._local_ids[config])

    async def _locking[T](self, access: RepositoryAccess, run: Callable[[], Awaitable[T]]) -> T:
        """Run a command that takes a lock. `restic unlock` removes only stale locks."""
        await self._require_same(access)
        for wait_s in LOCK_WAITS_S:
            with suppress(InUse):
                return await run()
            await self._clock.sleep(wait_s)
            await self._run("unlock", access, ["unlock"], LIST_S)
        return await run()

    async def _run(
        self, action: str, access: RepositoryAccess, arguments: Sequence[str], limit_s: float | None
    ) -> bytes:
        """Run a command to its end, and return its output."""
        output, lines = await self._execute(action, access, arguments, limit_s)
        if any(line.startswith(_IGNORED) for line in lines):
            raise failure(action, access, lines)
        return output

    async def _execute(
        self, action: str, access: RepositoryAccess, arguments: Sequence[str], limit_s: float | None
    ) -> tuple[bytes, Sequence[str]]:
        """Return the output and the last lines of stderr, if the exit code is 0."""
        async with running(access, arguments, self._cache) as command:
            try:
                async with asyncio.timeout(limit_s):
                    output = await command.stdout.read()
                    code = await command.wait()
            except TimeoutError:
                raise _timed_out(action, access, command, limit_s or 0) from None
        if code:
            raise failure(action, access, command.stderr_lines)
        return output, command.stderr_lines

    async def _stream(
        self, access: RepositoryAccess, arguments: Sequence[str]
    ) -> AsyncGenerator[bytes]:
        """Yield a command's output as it arrives. Raises at the end if the command has failed."""
        async with running(access, arguments, self._cache) as command:
            while True:
                try:
                    async with asyncio.timeout(STALL_S):
                        data = await command.stdout.read(READ_BYTES)
                except TimeoutError:
                    raise _timed_out("read from", access, command, STALL_S) from None
                if not data:
                    break
                yield data
            if await command.wait():
                raise failure("read from", access, command.stderr_lines)

    async def _save(
        self,
        access: RepositoryAccess,
        arguments: Sequence[str],
        directory: Path | None,
        stdin: BinaryIO | None,
        *,
        has_waited: bool = False,
    ) -> Saved:
        await asyncio.to_thread(_expire_snapshots, self._cache, self._clock.now())
        if stdin is not None:
            os.lseek(stdin.fileno(), 0, os.SEEK_SET)
        async with running(
            access, arguments, self._cache, directory=directory, stdin=stdin
        ) as command:
            summary = await _summary(access, command)
            code = await command.wait()
        snapshot_id = summary.get("snapshot_id", "")
        if snapshot_id and not code and not command.item_error:
            is_local = await asyncio.to_thread(_is_on_this_host, access.location)
            sizes = summary["total_bytes_processed"], summary["data_added"]
            return Saved(snapshot_id, *sizes, is_local)
        if _NO_PARENT not in arguments and any(map(unreadable_snapshot, command.stderr_lines)):
            return await self._save(access, [*arguments, _NO_PARENT], directory, stdin)
        error = failure("back up to", access, command.stderr_lines)
        if isinstance(error, StorageCorrupt) and not snapshot_id and not has_waited:
            await self._clock.sleep(UPLOAD_WAIT_S)
            return await self._save(access, arguments, directory, stdin, has_waited=True)
        if command.item_error:
            error = WrongState(
                f"cannot read all data for the backup ({detail(command.item_error, access)})",
                remedy="check the node's disk and its kernel log",
            )
        if snapshot_id and (command.item_error or code == _INCOMPLETE):
            await self._remove_incomplete(access, snapshot_id, error)
        raise error

    async def _remove_incomplete(
        self, access: RepositoryAccess, snapshot_id: str, cause: SwarmPyError
    ) -> None:
        try:
            await self.forget(access, [snapshot_id], prune=False)
        except SwarmPyError as error:
            raise StorageCorrupt(
                f"{cause.message}, and the incomplete snapshot {snapshot_id} remains",
                remedy=f"do not restore it, and remove it: restic forget {snapshot_id}",
            ) from error


_LOOPBACK_SERVER: Final = re.compile(
    r"(rest|s3|sftp):(https?:)?(//)?([^/]*@)?(localhost|127\.[0-9.]+|\[::1\])([:/]|$)"
)
_INCOMPLETE: Final = 3
"""The exit code of a backup that has saved a snapshot without some files."""
_IGNORED: Final = ("ignoring error", "Ignoring error", "unable to remove")
"""Some versions exit with 0 after leaving out a file, or failing to delete a snapshot."""
_NO_PARENT: Final = "--force"
"""Lets a backup read every file. Its search for an earlier snapshot fails if one is unreadable."""


async def _summary(access: RepositoryAccess, command: Command) -> Mapping[str, Any]:
    """Follow a backup, and return its summary, which is empty if restic has printed none."""
    summary: Mapping[str, Any] = {}
    progress = None
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(STALL_S) as limit:
            while line := await command.stdout.readline():
                start = line.find(b'{"message_type"')
                event = _parse(line[start:]) if start >= 0 else {}
                if event.get("message_type") == "summary":
                    summary = event
                elif progress != (progress := (event.get("bytes_done"), event.get("files_done"))):
                    limit.reschedule(loop.time() + STALL_S)
    except TimeoutError:
        raise _timed_out("back up to", access, command, STALL_S) from None
    return summary


def _expire_snapshots(cache: Path, now_s: float) -> None:
    """Remove old records: restic 0.14 keeps those of snapshots that were forgotten elsewhere."""
    for file in cache.glob("*/snapshots/*/*"):
        with suppress(OSError):  # restic or another backup has removed it
            if file.stat().st_mtime < now_s - CACHED_SNAPSHOT_S:
                file.unlink()


async def _empty_notice() -> AsyncGenerator[bytes]:
    yield b"The directory was empty.\n"


def _is_empty(directory: Path) -> bool:
    """Return whether a directory has nothing to save. restic skips sockets."""
    with os.scandir(directory) as entries:
        modes = (entry.stat(follow_symlinks=False).st_mode for entry in entries)
        return all(map(stat.S_ISSOCK, modes))


def _is_on_this_host(location: str) -> bool:
    if path := local_path(location):
        return not path_facts(path).shared
    return _LOOPBACK_SERVER.match(location) is not None


def _room_bytes(directory: Path) -> int:
    """Return the most that fits. A btrfs pool can grow into the file system that it is on."""
    spaces = [disk_space(str(directory))]
    if is_btrfs(directory):
        spaces += [disk_space(str(path)) for path in directory.parents if not is_btrfs(path)][:1]
    return sum(max(0, space.free_bytes - reserve_bytes(space.total_bytes)) for space in spaces)


def _version(directory: Path) -> tuple[int, int] | None:
    try:
        status = directory.stat()
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns


def _backup_arguments(tags: Mapping[str, str], at_ms: int) -> list[str]:
    time = f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M:%S}.{at_ms % 1000:03}"
    return ["backup", "--json", "--cleanup-cache", f"--time={time}", *_tag_arguments(tags)]


def _tag_arguments(tags: Mapping[str, str]) -> list[str]:
    pairs = [f"{key}={value}" for key, value in tags.items()]
    assert not any("," in pair for pair in pairs), f"a tag contains a comma: {pairs}"
    return [f"--tag={','.join(pairs)}"] if pairs else []


def _snapshot(item: Mapping[str, Any]) -> Snapshot:
    tags = dict(tag.partition("=")[::2] for tag in item.get("tags") or ())
    at_ms = round(datetime.fromisoformat(item["time"]).timestamp() * 1000)
    return Snapshot(item["id"], at_ms, tags, item.get("hostname", ""))


def _parse(output: bytes) -> Any:
    try:
        return json.loads(output)
    except ValueError as error:
        raise WrongState(
            f"restic has printed invalid JSON: {error}", remedy="use restic 0.14 or later"
        ) from error


def _require_id(access: RepositoryAccess, found: str) -> None:
    if access.restic_id not in {"", found}:
        raise WrongState(
            f"{shown_location(access.location)} has repository {found[:8]}, "
            f"but the one that was added is {access.restic_id[:8]}",
            remedy="all nodes must see the same storage there; add another repository under a "
            "new name",
        )


def _timed_out(action: str, access: RepositoryAccess, command: Command, limit_s: float) -> TimedOut:
    last = f" ({detail(command.stderr_lines[-1], access)})" if command.stderr_lines else ""
    return TimedOut(
        f"cannot {action} {shown_location(access.location)}: no response in {limit_s:g} s{last}",
        remedy="check the location, the storage, and the network between it and the node",
    )
