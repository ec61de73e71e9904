"""Injects bit rot where Raft must detect it: in data that is provably durable.

After a torn tail, no log format can prove that the last complete record was synced. That record is
therefore only corrupted if the tail is intact.
"""

import random
from pathlib import Path

from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.file_header import read_header
from swarmpy.raft.storage.records import intact_records
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.simulator.raft.member import DIRECTORY


def damage(disk: FaultyDisk, sealing: Encryption, rng: random.Random) -> Path | None:
    """Flip one bit in the log or a snapshot. Return the file, or None if none qualifies."""
    candidates = [
        (path, _durable_bytes(disk.read(path), path, sealing)) for path in _log_segments(disk)
    ]
    snapshots = [DIRECTORY / "snapshots" / name for name in disk.list_dir(DIRECTORY / "snapshots")]
    candidates += [(path, len(disk.read(path))) for path in snapshots]
    candidates = [(path, size) for path, size in candidates if size]
    if not candidates:
        return None
    path, size = rng.choice(candidates)
    disk.rot(path, rng.randrange(size))
    return path


def _log_segments(disk: FaultyDisk) -> list[Path]:
    return [DIRECTORY / "log" / name for name in disk.list_dir(DIRECTORY / "log")]


def _durable_bytes(data: bytes, path: Path, encryption: Encryption) -> int:
    header = read_header(data, path, encryption)
    if header is None:
        return 0
    proven, end = 0, len(header.data)
    for record in intact_records(data, end):
        proven, end = record.durable_bytes, record.end
    return proven if data[end:].strip(b"\0") else end
