"""Simulates one pod by applying the state machine's steps and scripted container events."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from swarmpy.agent.tasks.task_step import next_step
from swarmpy.core.container.messages import RESTARTED
from swarmpy.core.container.pod_container import HookResult, PodObservation
from swarmpy.core.container.probe import ProbeKind, probe_of
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.container.step import (
    AwaitExit,
    Idle,
    ObservedState,
    PostStart,
    Prepare,
    Remove,
    Report,
    Restart,
    RunProbe,
    Start,
    Step,
    Stop,
    Wait,
)
from swarmpy.core.model.pod import SANDBOX, all_containers
from swarmpy.core.model.task import is_valid_transition
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, ContainerStatus, TaskState

STEPS_MAX = 200


@dataclass
class PodSimulator:
    """Executes each step instantly. Probes and hooks return the entry in `results`, or pass."""

    task: Task
    now_ms: int = 1_000_000
    status: TaskStatus = field(default_factory=lambda: TaskStatus(state=TASK_STATE_ASSIGNED))
    pod: PodObservation = field(default_factory=PodObservation)
    results: dict[str, str] = field(default_factory=dict)
    """Error messages by "NAME/KIND" or "NAME/post-start"."""
    digests: dict[str, str] = field(default_factory=dict)
    """The registry digest of each image."""
    steps: list[str] = field(default_factory=list)
    """A description of each executed step, except reports and waits."""
    runs: int = 0
    has_leader: bool = True

    def settle(self, for_s: float = 0.0) -> None:
        """Execute steps until none is due, while advancing the time by `for_s`."""
        until_ms = self.now_ms + round(for_s * 1000)
        for _ in range(STEPS_MAX):
            step = next_step(self.task, self.observed, self.now_ms)
            if isinstance(step, Wait) and step.until_ms <= until_ms:
                self.now_ms = max(self.now_ms, step.until_ms)
            elif isinstance(step, AwaitExit | Idle | Wait):
                self.now_ms = until_ms
                return
            else:
                self._do(step)
        raise AssertionError(f"the pod does not settle: {self.steps[-5:]}")

    @property
    def observed(self) -> ObservedState:
        return ObservedState(
            status=self.status, pod=self.pod, stop_since_ms=0, has_leader=self.has_leader
        )

    @property
    def state(self) -> str:
        return TaskState.Name(self.status.state).removeprefix("TASK_STATE_").lower()

    def status_of(self, name: str) -> ContainerStatus:
        return next(one for one in self.status.containers if one.name == name)

    def exit_container(self, name: str, code: int = 0, *, after_s: float = 0.0) -> None:
        """Make a container exit, and execute the resulting steps."""
        self.settle(after_s)
        self._set(name, running=False, exit=Exit(code), ports=())
        self.settle()

    def restart_agent(self) -> None:
        """Drop all state that is neither checkpointed nor observable on the containers."""
        self.pod = PodObservation(self.pod.containers)
        self.status = TaskStatus.FromString(self.status.SerializeToString())

    def reboot(self) -> None:
        """Interrupt every container, and a sandbox that ran with them."""
        sandbox = Container(self.task.id, "id-sandbox", True, name=SANDBOX, run_id="run 0")
        self.pod = PodObservation({SANDBOX: sandbox, **self.pod.containers})
        for name, container in self.pod.containers.items():
            if container.running:
                self._set(name, running=False, exit=Exit(255, interrupted=RESTARTED))
        self.steps.clear()
        self.settle()

    # --- internals

    def _do(self, step: Step) -> None:
        if not isinstance(step, Report):
            self.steps.append(describe_step(step))
        match step:
            case Report(status):
                assert is_valid_transition(self.status.state, status.state)
                self.status = status
            case Prepare():
                specs = all_containers(self.task.spec)
                created = {spec.name: self._create(spec) for spec in specs}
                self.pod = replace(self.pod, containers=created)
            case Start(name) | Restart(name):
                self.runs += 1
                self._set(name, running=True, exit=None, run_id=f"run {self.runs}")
            case Stop(_, _, name):
                self._set(name, running=False, exit=Exit(143), ports=())
            case PostStart(name, run_id):
                result = HookResult(run_id, self.results.get(f"{name}/post-start", ""))
                self.pod = replace(self.pod, hooks={**self.pod.hooks, name: result})
            case RunProbe(name, kind, run_id):
                self._run_probe(name, kind, run_id)
            case Remove():
                self.pod = replace(self.pod, containers={})
            case AwaitExit() | Idle() | Wait():
                raise AssertionError("a wait cannot be executed")

    def _run_probe(self, name: str, kind: ProbeKind, run_id: str) -> None:
        spec = next(one for one in all_containers(self.task.spec) if one.name == name)
        probe = probe_of(spec, kind)
        assert probe is not None
        error = self.results.get(f"{name}/{kind}", "")
        before = self.pod.probe(name, kind, run_id)
        after = before.after(probe, passed=not error, error=error, now_ms=self.now_ms)
        self.pod = replace(self.pod, probes={**self.pod.probes, (name, kind): after})

    def _create(self, spec: ContainerSpec) -> Container:
        digests = tuple((image, d) for image, d in self.digests.items() if image == spec.image)
        name = spec.name
        return Container(self.task.id, f"id-{name}", False, name=name, image_digests=digests)

    def _set(self, name: str, **changes: object) -> None:
        changed = replace(self.pod.containers[name], **changes)  # type: ignore[arg-type]
        self.pod = replace(self.pod, containers={**self.pod.containers, name: changed})


def describe_step(step: Step) -> str:
    match step:
        case RunProbe(name, kind):
            return f"probe {name} {kind}"
        case PostStart(name):
            return f"post-start {name}"
        case Stop(grace_s, _, name):
            return f"stop {name} within {grace_s:g} s"
        case Start(name) | Restart(name):
            return f"{type(step).__name__.lower()} {name}"
        case _:
            pass
    return type(step).__name__.lower()


def running(simulator: PodSimulator) -> Iterator[str]:
    for name, container in simulator.pod.containers.items():
        if container.running and name != SANDBOX:
            yield name
