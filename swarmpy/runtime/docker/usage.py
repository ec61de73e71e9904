"""Samples the CPU and memory usage of containers from their cgroup files (cgroups(7)).

The engine is involved once per container, to find its cgroup. Its statistics API, which costs far
more, is used only if that fails, as it does for an engine in another PID namespace.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.model.pod import SANDBOX
from swarmpy.errors import EngineUnavailable
from swarmpy.interfaces import Usage
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.containers import Containers
from swarmpy.runtime.docker.state import NANOSECONDS, read_usage

CGROUP_ROOT = Path("/sys/fs/cgroup")
MICROSECONDS = 1_000_000
MAX_CONCURRENT_ENGINE_SAMPLES = 16


@dataclass(frozen=True, slots=True)
class Cgroup:
    """The directories of a container's controllers. In version 2 they are the same."""

    cpu: Path
    memory: Path

    def read(self) -> Usage | None:
        """Return the usage, without page cache that the kernel can drop. None: it has stopped."""
        try:
            statistics = _counters(self.memory / "memory.stat")
            if "total_inactive_file" in statistics:
                cpu_seconds = int((self.cpu / "cpuacct.usage").read_bytes()) / NANOSECONDS
                total = int((self.memory / "memory.usage_in_bytes").read_bytes())
                cache = statistics["total_inactive_file"]
            else:
                cpu_seconds = int(_counters(self.cpu / "cpu.stat")["usage_usec"]) / MICROSECONDS
                total = int((self.memory / "memory.current").read_bytes())
                cache = statistics["inactive_file"]
            return Usage(cpu_seconds, max(0, total - int(cache)), 0)
        except OSError, KeyError, ValueError:
            return None


def find_cgroup(memberships: str, container_id: str, root: Path = CGROUP_ROOT) -> Cgroup | None:
    """Return a container's cgroup, given the content of /proc/PID/cgroup for its first process."""
    paths: dict[str, str] = {}
    for line in memberships.splitlines():
        _, controllers, path = line.split(":", 2)
        # A container that runs an init system moves its first process to a child cgroup.
        parent, found, rest = path.partition(container_id)
        if found:
            own = (parent + found + rest.partition("/")[0]).lstrip("/")
            paths.update(dict.fromkeys(controllers.split(","), own))
    if "cpuacct" in paths and "memory" in paths:
        return Cgroup(root / "cpuacct" / paths["cpuacct"], root / "memory" / paths["memory"])
    return Cgroup(root / paths[""], root / paths[""]) if "" in paths else None


def _counters(path: Path) -> dict[str, str]:
    words = path.read_text().split()
    return dict(zip(words[::2], words[1::2], strict=False))


def _locate(pid: int, container_id: str) -> Cgroup | None:
    try:
        cgroup = find_cgroup(Path(f"/proc/{pid}/cgroup").read_text(), container_id)
    except OSError:
        return None
    return cgroup if cgroup is not None and cgroup.read() is not None else None


def _read_all(cgroups: Iterable[Cgroup | None]) -> list[Usage | None]:
    return [None if cgroup is None else cgroup.read() for cgroup in cgroups]


class UsageSampler:
    def __init__(self, engine: Engine, containers: Containers) -> None:
        self._engine = engine
        self._containers = containers
        self._cgroups: dict[str, Cgroup] = {}
        """By container id."""
        self._engine_samples = asyncio.Semaphore(MAX_CONCURRENT_ENGINE_SAMPLES)

    async def sample(self, task_ids: Sequence[str]) -> dict[str, Usage]:
        """As `Runtime.sample_usage`."""
        owners = {
            container_id: (task_id, name)
            for task_id in task_ids
            for name, container_id in (await self._containers.ids(task_id)).items()
            if name != SANDBOX
        }
        self._cgroups = {key: value for key, value in self._cgroups.items() if key in owners}
        read = await asyncio.to_thread(_read_all, [self._cgroups.get(key) for key in owners])
        usages = dict(zip(owners, read, strict=True))
        missing = [key for key, usage in usages.items() if usage is None]
        found = await asyncio.gather(*(self._from_engine(*owners[key]) for key in missing))
        usages.update(zip(missing, found, strict=True))
        totals: dict[str, Usage] = {}
        for container_id, usage in usages.items():
            if usage is not None:
                task_id = owners[container_id][0]
                totals[task_id] = totals.get(task_id, Usage(0.0, 0, 0)) + usage
        return totals

    async def _from_engine(self, task_id: str, name: str) -> Usage | None:
        """Sample a container whose cgroup is not known, and try to find the cgroup."""
        async with self._engine_samples:
            with suppress(EngineUnavailable):
                inspected = await self._containers.inspect(task_id, name)
                if inspected is None or not inspected["State"]["Running"]:
                    return None
                container_id = inspected["Id"]
                cgroup = await asyncio.to_thread(_locate, inspected["State"]["Pid"], container_id)
                if cgroup is None:
                    return await read_usage(self._engine.url, container_id)
                self._cgroups[container_id] = cgroup
                return await asyncio.to_thread(cgroup.read)
        return None
