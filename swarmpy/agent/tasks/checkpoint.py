"""Stores each assigned task and its status on disk, in one file per task.

A task is written before any work is done for it, and a state before it is reported, so a restarted
agent can resume without a manager. The files are encrypted because a task's environment may be
sensitive. Secrets are referenced only by id.
"""

import errno
from pathlib import Path

import structlog
from google.protobuf.message import DecodeError

from swarmpy.errors import StorageCorrupt, StorageFull
from swarmpy.interfaces import Disk
from swarmpy.pb.objects_pb2 import Task
from swarmpy.security.sealed import FileCipher

log = structlog.get_logger()

SUFFIX = ".task"
BASELINE_SUFFIX = ".baseline"


class TaskCheckpoints:
    """Manages the files `<directory>/<task id>.task`. `write` and `remove` can raise OSError."""

    def __init__(self, disk: Disk, directory: Path, seal: FileCipher) -> None:
        self._disk = disk
        self._directory = directory
        self._seal = seal

    def load(self) -> list[Task]:
        """Return all checkpointed tasks.

        A corrupt file is logged and deleted; the managers will send its task again.

        Raises:
            StorageFull, StorageCorrupt: the directory cannot be read.
        """
        try:
            self._disk.make_dir(self._directory)
            names = self._disk.list_dir(self._directory)
            found = [self._read(self._directory / n) for n in names if n.endswith(SUFFIX)]
        except OSError as error:
            kind = StorageFull if error.errno == errno.ENOSPC else StorageCorrupt
            raise kind(
                f"cannot read this node's task checkpoints from {self._directory}: {error}",
                remedy="repair the disk, or move the node's state to another one",
            ) from error
        return [task for task in found if task is not None]

    def _read(self, path: Path) -> Task | None:
        data = self._disk.read(path)
        try:
            return Task.FromString(self._seal.decrypt(data, path.name))
        except DecodeError, StorageCorrupt:
            log.warning("local_task_unreadable", path=str(path))
            self._disk.remove(path)
            return None

    def write(self, task: Task) -> None:
        """Write a task and its local status to disk."""
        path, plain = self._path(task.id), task.SerializeToString(deterministic=True)
        self._disk.replace(path, self._seal.encrypt(plain, path.name))

    def write_baseline(self, task_id: str, data: bytes) -> None:
        path = self._path(task_id, BASELINE_SUFFIX)
        self._disk.replace(path, self._seal.encrypt(data, path.name))

    def read_baseline(self, task_id: str) -> bytes:
        """Return the state of a task's data before its start, or b"" if that is unreadable."""
        path = self._path(task_id, BASELINE_SUFFIX)
        try:
            return self._seal.decrypt(self._disk.read(path), path.name)
        except OSError, StorageCorrupt:
            return b""

    def remove(self, task_id: str, suffix: str = SUFFIX) -> None:
        self._disk.remove(self._path(task_id, suffix))

    def _path(self, task_id: str, suffix: str = SUFFIX) -> Path:
        assert task_id.isalnum(), "the task id is used as a file name"
        return self._directory / f"{task_id}{suffix}"
