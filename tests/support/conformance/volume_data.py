"""Conformance suite for `interfaces.VolumeData`, and in-memory streams to drive it."""

import asyncio
import io
import os
import tarfile
from collections.abc import Mapping
from pathlib import Path

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    InvalidInput,
    NotFound,
    StorageCorrupt,
    Unavailable,
    WrongState,
)
from swarmpy.interfaces import Dependencies
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES
from swarmpy.interfaces.volume_data import CopyResult, Staging, VolumeData
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VolumeSpec
from tests.support.conformance.behaviour import Behaviour
from tests.support.conformance.runtime import Bench, Promise, refuses
from tests.support.conformance.runtime_volumes import bound_plain_volume, stored


class BufferStream:
    """A `TransferStream` that yields `data` and collects what is sent."""

    def __init__(self, data: bytes = b"", frame_bytes: int = MAX_FRAME_BYTES) -> None:
        self.sent = bytearray()
        self._frames = (data[at : at + frame_bytes] for at in range(0, len(data), frame_bytes))

    async def send(self, data: bytes) -> None:
        assert len(data) <= MAX_FRAME_BYTES
        self.sent += data

    async def receive(self) -> bytes | None:
        return next(self._frames, None)

    async def end(self) -> None:
        raise AssertionError("only the caller ends the stream")


class QueueStream:
    """One end of a `TransferStream` that buffers a single frame."""

    def __init__(self, incoming: asyncio.Queue[bytes], outgoing: asyncio.Queue[bytes]) -> None:
        self.sent_bytes = 0
        self.limit_bytes: int | None = None
        """The stream is cut when more than this is sent."""
        self._incoming = incoming
        self._outgoing = outgoing

    @classmethod
    def pair(cls) -> tuple[QueueStream, QueueStream]:
        first, second = asyncio.Queue[bytes](1), asyncio.Queue[bytes](1)
        return cls(first, second), cls(second, first)

    async def send(self, data: bytes) -> None:
        assert len(data) <= MAX_FRAME_BYTES
        self.sent_bytes += len(data)
        if self.limit_bytes is not None and self.sent_bytes > self.limit_bytes:
            raise Unavailable("the stream was cut")
        await self._outgoing.put(data)

    async def receive(self) -> bytes | None:
        return await self._incoming.get()

    async def end(self) -> None:
        raise AssertionError("only the caller ends the stream")


async def sync_pass(
    source: tuple[VolumeData, Volume],
    target: tuple[VolumeData, Volume],
    limit_bytes: int | None = None,
) -> CopyResult:
    """Run one pass into the staging copy "move", and raise the first error of either side."""
    sending, receiving = QueueStream.pair()
    sending.limit_bytes = limit_bytes
    try:
        async with TaskGroup() as group:
            sent = group.create_task(source[0].sync_source(source[1], sending))
            received = group.create_task(target[0].sync_target(target[1], "move", receiving))
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    assert sent.result() == received.result()
    return received.result()


def plain_tar(files: Mapping[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path, data in files.items():
            member = tarfile.TarInfo(path)
            member.size, member.uid, member.gid = len(data), os.getuid(), os.getgid()
            archive.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


async def export(data: VolumeData, volume: Volume) -> bytes:
    stream = BufferStream()
    await data.export_archive(volume, stream)
    return bytes(stream.sent)


async def restore(data: VolumeData, volume: Volume, archive: bytes) -> CopyResult:
    try:
        result = await data.import_archive(volume, "restore", BufferStream(archive))
        await data.commit(volume, "restore")
    finally:
        await data.discard(Staging(volume.id, "restore"))
    return result


async def exported_files(data: VolumeData, volume: Volume) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(await export(data, volume))) as archive:
        opened = ((member.name, archive.extractfile(member)) for member in archive)
        return {name.removeprefix("./"): file.read() for name, file in opened if file}


def _volume(bench: Bench, name: str) -> Volume:
    spec = VolumeSpec(name=name, scope=VOLUME_SCOPE_PINNED)
    return Volume(id=f"{bench.node_id}{name}", spec=spec, storage=bench.storage)


async def a_staging_copy_is_invisible_until_it_is_committed(bench: Bench) -> None:
    data, volume = bench.runtime.volume_data, _volume(bench, "a")
    await refuses(NotFound, export(data, volume))
    await refuses(NotFound, data.commit(volume, "one"))
    await data.import_archive(volume, "one", BufferStream(plain_tar({"file": b"1"})))
    assert await data.staged() == [Staging(volume.id, "one")]
    assert await bench.other.volume_data.staged() == []
    assert await stored(bench, volume) is None
    assert not await data.has_data(volume)
    await data.commit(volume, "one")
    assert await stored(bench, volume) is not None
    assert await data.has_data(volume)
    for _ in range(2):
        await data.discard(Staging(volume.id, "one"))
    assert await data.staged() == []
    assert await exported_files(data, volume) == {"file": b"1"}
    await bench.runtime.remove_volume(volume)
    assert not await data.has_data(volume)


async def a_commit_replaces_all_data_and_can_be_repeated(bench: Bench) -> None:
    data, volume = bench.runtime.volume_data, _volume(bench, "a")
    await restore(data, volume, plain_tar({"old": b"1"}))
    await data.import_archive(volume, "one", BufferStream(plain_tar({"new": b"2"})))
    for _ in range(2):
        await data.commit(volume, "one")
        assert await exported_files(data, volume) == {"new": b"2"}
    await refuses(WrongState, data.import_archive(volume, "one", BufferStream(plain_tar({}))))
    await data.discard(Staging(volume.id, "one"))
    await bench.runtime.remove_volume(volume)


async def a_commit_without_replace_keeps_existing_data(bench: Bench) -> None:
    data, volume = bench.runtime.volume_data, bound_plain_volume(bench)
    assert await data.location(volume) == b""
    for staging_id in ("one", "two"):
        archive = plain_tar({staging_id: b"1"})
        await data.import_archive(volume, staging_id, BufferStream(archive))
    for _ in range(2):
        await data.commit(volume, "one", replace=False)
    await refuses(AlreadyExists, data.commit(volume, "two", replace=False))
    for staging_id in ("one", "two"):
        await data.discard(Staging(volume.id, staging_id))
    assert await exported_files(data, volume) == {"one": b"1"}
    assert await data.location(volume)
    await bench.runtime.remove_volume(volume)
    assert await stored(bench, volume) is None


async def only_a_verified_archive_can_be_committed(bench: Bench) -> None:
    data, volume = bench.runtime.volume_data, _volume(bench, "a")
    assert (await restore(data, volume, plain_tar({"file": b"content"}))).warnings
    archive = await export(data, volume)
    for error, bad in (
        (StorageCorrupt, archive[:-512]),
        (StorageCorrupt, archive.replace(b"content", b"kontent")),
        (InvalidInput, b"not an archive" * 100),
    ):
        await refuses(error, data.import_archive(volume, "one", BufferStream(bad)))
        await refuses(WrongState, data.commit(volume, "one"))
    await data.discard(Staging(volume.id, "one"))
    assert not (await restore(data, volume, archive)).warnings
    assert await exported_files(data, volume) == {"file": b"content"}
    await bench.runtime.remove_volume(volume)


async def a_mounted_volume_is_not_replaced(bench: Bench) -> None:
    data, volume, task = bench.runtime.volume_data, _volume(bench, "a"), bench.task(Behaviour())
    task.spec.containers[0].mounts.add(source="data", target="/data")
    task.volumes["data"] = volume.id
    await bench.runtime.prepare(task, Dependencies({}, {}, {}, {"data": volume}))
    await bench.runtime.start(task.id)
    await data.import_archive(volume, "one", BufferStream(plain_tar({"file": b"1"})))
    assert await data.in_use(volume)
    await refuses(InUse, data.commit(volume, "one"))
    await bench.runtime.stop(task.id, 0)
    assert not await data.in_use(volume)
    await data.commit(volume, "one")
    await data.discard(Staging(volume.id, "one"))
    await bench.runtime.remove_volume(volume)


async def a_later_pass_sends_only_changes_and_survives_a_cut(bench: Bench) -> None:
    # The nodes may share an engine, so the copy goes to another volume.
    source = bench.runtime.volume_data, _volume(bench, "a")
    target = bench.other.volume_data, _volume(bench, "b")
    await restore(*source, plain_tar({"same": b"s" * 5000, "changed": b"1", "gone": b"2"}))
    assert (await sync_pass(source, target)).sent_bytes == 5002
    files = {"same": b"s" * 5000, "changed": b"3", "new": b"45"}
    await restore(*source, plain_tar(files))
    await refuses(Unavailable, sync_pass(source, target, limit_bytes=30))
    await refuses(WrongState, target[0].commit(target[1], "move"))
    assert 0 < (await sync_pass(source, target)).sent_bytes <= 3
    assert (await sync_pass(source, target)).sent_bytes == 0
    await target[0].commit(target[1], "move")
    await target[0].discard(Staging(target[1].id, "move"))
    assert await exported_files(*target) == files
    await bench.runtime.remove_volume(source[1])
    await bench.other.remove_volume(target[1])


async def a_filled_copy_can_be_committed_only_if_its_writer_has_finished(bench: Bench) -> None:
    async def fail(_directory: Path) -> None:
        raise Unavailable("the download was cut")

    async def write_nothing(_directory: Path) -> None:
        pass

    data, volume = bench.runtime.volume_data, _volume(bench, "a")
    await restore(data, volume, plain_tar({"old": b"1"}))
    await data.import_archive(volume, "one", BufferStream(plain_tar({"earlier": b"2"})))
    await refuses(Unavailable, data.fill(volume, "one", fail))
    await refuses(WrongState, data.commit(volume, "one"))
    assert await exported_files(data, volume) == {"old": b"1"}
    await data.fill(volume, "one", write_nothing)
    await data.commit(volume, "one")
    await data.discard(Staging(volume.id, "one"))
    assert not await data.has_data(volume)
    await bench.runtime.remove_volume(volume)


VOLUME_DATA_PROMISES: tuple[Promise, ...] = (
    a_staging_copy_is_invisible_until_it_is_committed,
    a_commit_replaces_all_data_and_can_be_repeated,
    a_commit_without_replace_keeps_existing_data,
    only_a_verified_archive_can_be_committed,
    a_filled_copy_can_be_committed_only_if_its_writer_has_finished,
    a_mounted_volume_is_not_replaced,
    a_later_pass_sends_only_changes_and_survives_a_cut,
)
