"""The state of a fake engine and its host, which all parts of a `FakeRuntime` share."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.slots import SlotId
from swarmpy.core.model.volumes import engine_name, mounted_volumes
from swarmpy.interfaces import Clock, Dependencies, DiskSpace
from swarmpy.pb.binds_pb2 import PathState
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from tests.support.fakes.runtime.container import FakeContainer

GIBIBYTE = 1024**3

type Files = dict[str, bytes]


@dataclass(slots=True)
class ContainerStorage:
    created_at_s: float
    anonymous: dict[str, str]
    """Volume names by target."""
    tmpfs: dict[str, Files] = field(default_factory=dict)
    """By target."""


class EngineState:
    """What an engine has: containers, volumes and host paths."""

    def __init__(self, node_id: str, clock: Clock) -> None:
        self.engine_id = node_id
        """Nodes that share an engine have the same id."""
        self.container_storage: dict[FakeContainer, ContainerStorage] = {}
        self.prepared: dict[str, Dependencies] = {}
        """The latest dependencies per task id. `made` holds the tasks themselves."""
        self.made: dict[str, Task] = {}
        self.volumes: dict[str, str] = {}
        """Id -> name of each volume that was created for a container and not removed. An
        undeclared volume has its name as its id."""
        self.anonymous_slots: set[SlotId] = set()
        """The slots that have anonymous volumes here."""
        self.space = DiskSpace("/var/lib/fake", 50 * GIBIBYTE, 100 * GIBIBYTE)
        self.paths: dict[str, PathState.ValueType] = {}
        """Host paths that were created, or that a test has set. Files in `directories` make an
        empty one present."""
        self.directories: dict[str, dict[str, bytes]] = {}
        """The files at each normalized host path. A regular file has its content under "".

        A file is listed only under the deepest of these paths that contains it, so a mount of a
        parent does not show it."""
        self.mount_points: set[str] = set()
        self.unmounted: dict[str, dict[str, Files]] = {}
        """The directories on each disk that is not mounted."""
        self.has_other_paths = True
        """Whether all other paths exist, apart from those that a deployment would create."""
        self.settings_of: Callable[[ContainerSpec], Mapping[str, str]] = lambda _spec: {}
        """Returns the settings that a new container gets from its image, without the "fake."
        prefix. Labels and variables take precedence."""
        self._clock = clock
        self._containers: dict[tuple[str, str], FakeContainer] = {}
        """By task id and container name, in creation order."""
        self._paused_until: dict[str, float] = {}

    def running(self) -> frozenset[str]:
        """Return the ids of the tasks that have a running container."""
        now = self._clock.monotonic()
        return frozenset(
            task_id for (task_id, _), fake in self._containers.items() if fake.is_running(now)
        )

    def unmount(self, point: str) -> None:
        """Leave the empty mount point of a disk."""
        names = [path for path in self.directories if f"{path}/".startswith(f"{point}/")]
        self.unmounted[point] = {path: self.directories.pop(path) for path in names}
        self.directories[point] = {}
        self.mount_points.remove(point)

    def mount(self, point: str) -> None:
        self.directories.update(self.unmounted.pop(point, {}))
        self.mount_points.add(point)

    def is_paused(self, task_id: str) -> bool:
        return self._clock.monotonic() < self._paused_until.get(task_id, 0.0)

    def mounted_names(self, task_id: str) -> list[str]:
        """Return the engine names of a prepared task's volumes."""
        declared = self.prepared[task_id].volumes
        sources = dict.fromkeys((*declared, *mounted_volumes(self.made[task_id].spec)))
        names = [engine_name(declared[one]) if one in declared else one for one in sources]
        for fake, storage in self.container_storage.items():
            if fake.task.id == task_id:
                names += storage.anonymous.values()
        return list(dict.fromkeys(names))
