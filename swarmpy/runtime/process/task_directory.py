"""The on-disk state of a process task: its launch parameters, pids and exit status.

A pod has one directory per container.
"""

import json
import shutil
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from google.protobuf.message import DecodeError

from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PortBinding

PRIVATE = ("task.pb", "launch.json")
"""The files that contain the task's environment."""
CONTAINER_SEPARATOR = "@"
"""Separates the task id from the container name in the directory names of a pod."""


@dataclass(frozen=True, slots=True)
class Launch:
    """The supervisor's input, which `task_supervisor.py` reads as JSON."""

    argv: list[str]
    environment: dict[str, str]
    working_dir: str
    uid: int | None = None
    gid: int | None = None
    cgroups: list[str] = field(default_factory=list)
    """The `cgroup.procs` files of the cgroups to join."""
    address_space_bytes: int = 0
    """RLIMIT_AS, used if no cgroup limits the memory; 0 is unlimited."""


@dataclass(frozen=True, slots=True)
class Started:
    pid: int
    """The task's main process, which leads its session and process group."""
    supervisor: int
    at_ms: int


class TaskDirectory:
    """The files of one task. State files are replaced atomically by a rename."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def task_id(self) -> str:
        return self.path.name.partition(CONTAINER_SEPARATOR)[0]

    @property
    def container(self) -> str:
        """The container's name in its pod; "" for a plain task."""
        return self.path.name.partition(CONTAINER_SEPARATOR)[2]

    @property
    def work(self) -> Path:
        return self.path / "work"

    @property
    def log_files(self) -> tuple[Path, Path]:
        """The older log, then the newer."""
        return self.path / "log.1", self.path / "log"

    @property
    def order(self) -> int:
        """0 for the first of a pod's containers."""
        try:
            return int((self.path / "order").read_text())
        except FileNotFoundError, ValueError:
            return 0

    def set_order(self, order: int) -> None:
        (self.path / "order").write_text(str(order))

    def exists(self) -> bool:
        return (self.path / "task.pb").exists()

    def create(self, task: Task, memory: Path) -> None:
        """Create the directory and store the task.

        Files that contain the environment are symlinks into `memory`, so they never reach the disk.
        After a reboot the links dangle and the task no longer exists, like its process.
        """
        self.work.mkdir(parents=True, exist_ok=True, mode=0o700)
        memory.mkdir(parents=True, exist_ok=True, mode=0o700)
        for name in PRIVATE:
            link = self.path / name
            link.unlink(missing_ok=True)
            link.symlink_to(memory / name)
        self._replace("task.pb", task.SerializeToString())

    def task(self) -> Task:
        return Task.FromString((self.path / "task.pb").read_bytes())

    def set_ports(self, ports: list[PortBinding]) -> None:
        bindings = Task()
        bindings.status.ports.extend(ports)
        self._replace("ports.pb", bindings.SerializeToString())

    def ports(self) -> tuple[PortBinding, ...]:
        try:
            return tuple(Task.FromString((self.path / "ports.pb").read_bytes()).status.ports)
        except FileNotFoundError, DecodeError:
            return ()

    def set_launch(self, launch: Launch) -> None:
        self._replace("launch.json", json.dumps(asdict(launch)).encode())

    def launch(self) -> Launch:
        return Launch(**self._read("launch.json"))

    def started(self) -> Started | None:
        """Return the pids and start time, or None if the task was never started."""
        try:
            return Started(**self._read("started.json"))
        except TypeError:  # the file is missing or damaged
            return None

    def set_started(self, started: Started) -> None:
        self._replace("started.json", json.dumps(asdict(started)).encode())

    def ended(self) -> dict[str, Any]:
        """Return the exit status that the supervisor wrote, or {} before the exit."""
        found = self._read("exit.json")
        return found if "code" in found else {}

    def set_ended(self, code: int, error: str) -> None:
        """Write the exit status on behalf of a supervisor that could not."""
        self._replace("exit.json", json.dumps({"code": code, "error": error}).encode())

    def reset(self) -> None:
        """Reset the task to its state before the start, but keep the log."""
        for name in ("exit.json", "started.json"):
            (self.path / name).unlink(missing_ok=True)

    def has_log(self) -> bool:
        return any(path.exists() for path in self.log_files)

    def remove_all_but_log(self) -> None:
        shutil.rmtree(self.work, ignore_errors=True)
        for path in self.path.glob("*"):
            if path not in self.log_files and not path.is_dir():
                path.unlink(missing_ok=True)

    def remove(self) -> None:
        shutil.rmtree(self.path, ignore_errors=True)

    def _read(self, name: str) -> dict[str, Any]:
        try:
            found: dict[str, Any] = json.loads((self.path / name).read_bytes())
        except FileNotFoundError, ValueError:
            return {}
        return found

    def _replace(self, name: str, data: bytes) -> None:
        path = self.path / name
        if path.is_symlink():
            path = path.readlink()
        new = path.with_name(f"{name}.new")
        new.touch(mode=0o600)
        new.write_bytes(data)
        new.rename(path)


def directories_of(root: Path, task_id: str) -> list[TaskDirectory]:
    """Return the directories of one task, in container order."""
    single = TaskDirectory(root / task_id)
    if single.exists():
        return [single]
    found = [
        TaskDirectory(path.parent) for path in root.glob(f"{task_id}{CONTAINER_SEPARATOR}*/task.pb")
    ]
    return sorted(found, key=lambda directory: directory.order)


def task_directories(root: Path) -> Iterator[TaskDirectory]:
    """Yield the directory of every task, in the order of their ids."""
    for path in sorted(root.glob("*/task.pb")):
        yield TaskDirectory(path.parent)
