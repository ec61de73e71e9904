"""A container of the fake runtime. Its labels script its behaviour over time.

label                    effect                                                default
fake.prepare_s           duration of the image pull                            0
fake.image = missing     no registry has the image
fake.refuse = WHY        creating the container fails
fake.start_s             duration of a start                                   0
fake.refuse_start = WHY  it is created but fails to start
fake.exit_after_s        it exits this long after starting                     never
fake.exit_code           exit code                                             0
fake.oom = yes           the exit is an out-of-memory kill
fake.healthy_after_s     the health check passes from this time on             0
fake.unhealthy_after_s   the health check fails from this time on              never
fake.recovers_after_s    that failure ends at this time                        never
fake.health_output       the output of the failing check
fake.check_error = yes   that failure is a fault of the engine
fake.check_obstacle      CANNOT_START or TIMED_OUT, for that failure
fake.ports               the TCP ports it listens on, separated by commas      the awaited ones
fake.listens_after_s     it listens on them from this time on                  0
fake.stop_s              time to exit after the stop signal                    0
fake.unreadable = WHY    reading its logs fails
fake.log, fake.log_err   lines that it prints on start
fake.bad_runs            only this many initial runs exit or become unhealthy  all
fake.volumes             the image's VOLUME paths, separated by commas

Probes in a pod:
fake.ready_after_s       `ready` succeeds from this time on                    0
fake.unready_after_s     `ready` fails from this time on                       never
fake.dead_after_s        `alive` fails from this time on, in bad runs          never

There is no background task: the state is computed from the clock on demand.
"""

import asyncio
import contextlib
import math
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, field

from swarmpy.core.container.state import Container, Exit, Listeners
from swarmpy.core.container.step import stop_grace_period_s
from swarmpy.core.health.check import schedule_of
from swarmpy.errors import TaskRefused
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.pb.health_pb2 import CheckObstacle
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, PortBinding
from tests.support.fakes.ports import loopback_targets

SIGTERM_CODE = 143
SIGKILL_CODE = 137
OOM_CODE = 137


@dataclass(eq=False, slots=True)
class FakeContainer:
    task: Task
    spec: ContainerSpec
    name: str
    """Empty unless the task is a pod."""
    ports: tuple[PortBinding, ...]
    started_at: float | None = None
    ended_at: float = math.inf
    exit: Exit | None = None
    runs: int = 0
    changed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the state changes for a reason other than the passage of time."""
    _settings: Mapping[str, str] = field(default_factory=dict, init=False)
    """From `FakeRuntime.settings_of`."""
    _anonymous_targets: tuple[str, ...] = field(default=(), init=False)
    _warnings: tuple[str, ...] = field(default=(), init=False)
    _id_suffix: str = field(default="", init=False)

    _image_settings: Mapping[str, str] | None = field(default=None, init=False)
    """The same as `_settings`, unless a test has scripted this container alone."""
    task_ids: list[str] = field(default_factory=list, init=False)
    """The tasks that have had it, oldest first."""

    def __post_init__(self) -> None:
        self._configure({})
        self.task_ids.append(self.task.id)

    def _move_to(self, planned: FakeContainer) -> None:
        """Take the place of a container that a later task would get."""
        self.task, self.spec, self.ports = planned.task, planned.spec, planned.ports
        self.task_ids.append(self.task.id)
        self.started_at, self.ended_at, self.exit = None, math.inf, None
        if self._settings is self._image_settings:
            self._image_settings, self.runs = planned._settings, 0
            self._configure(planned._settings)

    def _configure(self, settings: Mapping[str, str]) -> None:
        """Apply the settings of the image. Another mount at a path replaces the image's VOLUME."""
        self._settings, spec = settings, self.spec
        paths = filter(None, map(str.strip, self.label("volumes").split(",")))
        targets = set(map(posixpath.normpath, paths))
        targets -= {posixpath.normpath(file.target) for file in spec.configs[:] + spec.secrets[:]}
        for mount in spec.mounts[:]:
            if mount.type == MOUNT_TYPE_VOLUME and not mount.source:
                targets.add(posixpath.normpath(mount.target))
            else:
                targets.discard(posixpath.normpath(mount.target))
        self._anonymous_targets = tuple(sorted(targets))

    def _recreate(self) -> None:
        self.started_at, self._id_suffix = None, f"_{self.runs}"

    def label(self, name: str, default: str = "") -> str:
        """Return a setting from the labels, the environment or `FakeRuntime.settings_of`.

        A manifest has no container labels, so it uses variables.
        """
        key, default = f"fake.{name}", self._settings.get(name, default)
        return self.spec.labels.get(key, self.spec.environment.get(key, default))

    def seconds(self, name: str, default: float) -> float:
        return float(self.label(name, str(default)))

    @property
    def has_check(self) -> bool:
        check = self.spec.health_check
        return self.spec.HasField("health_check") and list(check.test) != ["NONE"]

    @property
    def has_anonymous_volumes(self) -> bool:
        return bool(self._anonymous_targets)

    @property
    def is_bad_run(self) -> bool:
        return self.runs <= self.seconds("bad_runs", math.inf)

    def start(self, now: float) -> None:
        """Start a run and schedule its exit."""
        self.started_at = now
        self.runs += 1
        duration_s = self.seconds("exit_after_s", math.inf) if self.is_bad_run else math.inf
        self.ended_at = now + duration_s
        oom = bool(self.label("oom"))
        self.exit = Exit(OOM_CODE if oom else int(self.label("exit_code", "0")), oom_killed=oom)
        self.changed.set()

    def end(self, at: float, how: Exit) -> None:
        """Schedule an exit at time `at`, unless it exits earlier or was never started."""
        if self.started_at is not None and at < self.ended_at:
            self.ended_at, self.exit = at, how
            self.changed.set()

    def is_running(self, now: float) -> bool:
        return self.started_at is not None and now < self.ended_at

    def at(self, now: float) -> Container:
        """Return the container's state at the given time."""
        running = self.is_running(now)
        healthy, unhealthy = self._health(now)
        has_check_error = unhealthy and bool(self.label("check_error"))
        obstacle = self.label("check_obstacle") if unhealthy else ""
        return Container(
            task_id=self.task.id,
            container_id=f"fake-{self.task_ids[0]}{self.name and '-'}{self.name}{self._id_suffix}",
            running=running,
            exit=self.exit if self.started_at is not None and not running else None,
            healthy=healthy,
            unhealthy=unhealthy and not has_check_error,
            has_check_error=has_check_error,
            check_obstacle=CheckObstacle.Value(f"CHECK_OBSTACLE_{obstacle or 'UNSPECIFIED'}"),
            health_output=self.label("health_output") if unhealthy else "",
            health_schedule=schedule_of(self.spec.health_check),
            ports=self.ports if running else (),
            loopback_targets=loopback_targets(self.task) if running else (),
            name=self.name,
            run_id="" if self.started_at is None else str(self.runs),
            pid=1 if running else 0,
            warnings=self._warnings,
            stop_grace_s=stop_grace_period_s(self.spec),
            has_anonymous_volumes=self.has_anonymous_volumes,
        )

    def listeners(self, now: float) -> Listeners:
        assert self.started_at is not None, "the container has not been started"
        if now < self.started_at + self.seconds("listens_after_s", 0):
            return Listeners()
        ports = self.label("ports")
        return Listeners(
            frozenset(map(int, ports.split(",")) if ports else self.task.awaited_ports)
        )

    def says(self, question: str, now: float) -> bool:
        """Return the result of the `ready` or `alive` probe."""
        assert self.started_at is not None, "the container has not been started"
        uptime_s = now - self.started_at
        if question == "alive":
            return not self.is_bad_run or uptime_s < self.seconds("dead_after_s", math.inf)
        ready_s, until_s = (
            self.seconds("ready_after_s", 0),
            self.seconds("unready_after_s", math.inf),
        )
        return ready_s <= uptime_s < until_s

    async def change(self, now: float) -> None:
        """Wait until the state may have changed."""
        self.changed.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._next_change_s(now)):
                await self.changed.wait()

    def _next_change_s(self, now: float) -> float | None:
        """Return the seconds until the next scheduled state change, or None if there is none."""
        if self.started_at is None:
            return None
        times = [self.ended_at]
        if self.has_check:
            times += [self.started_at + self._healthy_s(), self.started_at + self._unhealthy_s()]
            times.append(self.started_at + self._recovery_s())
        later = [time - now for time in times if now < time < math.inf]
        return min(later, default=None)

    def printed(self, options: LogOptions) -> list[LogLine]:
        """Return the log lines that match the options, without task, node or timestamp."""
        if self.label("unreadable"):
            raise TaskRefused(self.label("unreadable"))
        if self.started_at is None:
            return []
        lines = [
            LogLine(container=self.name, stderr=is_stderr, data=line.encode())
            for label, is_stderr in (("log", False), ("log_err", True))
            if (options.stderr if is_stderr else options.stdout)
            for line in self.label(label).splitlines()
        ]
        return lines if options.tail < 0 else lines[len(lines) - options.tail :]

    def _healthy_s(self) -> float:
        return self.seconds("healthy_after_s", 0.0)

    def _unhealthy_s(self) -> float:
        return self.seconds("unhealthy_after_s", math.inf) if self.is_bad_run else math.inf

    def _recovery_s(self) -> float:
        return self.seconds("recovers_after_s", math.inf)

    def _health(self, now: float) -> tuple[bool | None, bool]:
        """Return the `healthy` and `unhealthy` fields of `Container`."""
        if not self.has_check:
            return None, False
        if self.started_at is None:
            return False, False
        # These are the sums of `_next_change_s`. A difference would be rounded differently.
        unhealthy = min(now, self.ended_at) >= self.started_at + self._unhealthy_s()
        unhealthy &= min(now, self.ended_at) < self.started_at + self._recovery_s()
        has_passed = now >= self.started_at + self._healthy_s()
        return self.is_running(now) and has_passed and not unhealthy, unhealthy
