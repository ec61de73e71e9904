"""What the operator has asked for at each point of a run, according to the commands' output."""

import math
import re
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import chain

from tests.operator_sim.commands import reason_of
from tests.operator_sim.observations import Command, Fault, Line, Request, Run, StepResult, Task
from tests.operator_sim.oracle.violation import Excuse, mentions
from tests.operator_sim.scenario import SHARED_VOLUME, STACK, File, Mount, Service, Step, is_volume

RECOVERY_S = 20
"""How long a swarm may take to recover from a fault."""
PRINT_S = 0.1
"""How long a command takes to print its own findings."""
PASSIVE = {"wait", "plan"}
"""Steps that change nothing."""
CHANGE = re.compile(r"^(created|updated|removed|unchanged) +(.+)$", re.MULTILINE)

EMERGENCIES = {"rollback", "service-rollback", "stack-restore", "restore", "failover"}
"""Some of their risks are only warnings, so that nothing blocks them."""


@dataclass(frozen=True)
class State:
    file: File | None = None
    """The main stack's file that was applied last, also by a rollback."""
    deployed: File | None = None
    """The same, without rollbacks."""
    is_certain: bool = True
    """False after a command whose effect its output does not tell."""
    scaled: Mapping[str, int] = field(default_factory=dict)
    suspended: frozenset[str] = frozenset()
    stopped: frozenset[str] = frozenset()
    was_stopped: bool = False
    """A stop also covers the removed services that a failed deployment has left in place."""
    drained: frozenset[str] = frozenset()
    roles: frozenset[str] = frozenset()
    """Those of the invited members."""
    is_provided: bool = False

    def flaw(self, service: Service) -> str:
        is_repaired = service.flaw == "dependency" and self.is_provided
        is_harmless = service.flaw == "wrong-port" and not (service.published or service.host)
        return "" if is_repaired or is_harmless or not self.replicas(service) else service.flaw

    def replicas(self, service: Service) -> int:
        return self.scaled.get(service.name, service.replicas)


@dataclass(frozen=True)
class Period:
    """A step, and the time until the operator does something else."""

    result: StepResult
    last: StepResult
    """The last of the following steps that change nothing, or the step itself."""
    before: State
    after: State
    file: File | None
    """What it tried to apply to the main stack."""
    revision: int
    """The revision that it added to the history, or 0."""

    @property
    def step(self) -> Step:
        return self.result.step

    @property
    def command(self) -> Command:
        return self.result.command

    @property
    def started_s(self) -> float:
        return self.result.started_s

    @property
    def ended_s(self) -> float:
        return self.last.ended_s


@dataclass(frozen=True)
class Data:
    """What the file's author takes for one directory."""

    kind: str
    """"volume", "device", "path", "directory" (of the project) or "anonymous"."""
    stack: str
    name: str
    """As messages would give it. For an anonymous volume, its service."""
    slot: int = 0
    target: str = ""


class History:
    def __init__(self, run: Run) -> None:
        self.run = run
        self.nodes = run.scenario.nodes
        self.files = [file for stack, file in run.scenario.files if stack == STACK]
        self._services = {
            (stack, service.name, service.version): service
            for stack, file in run.scenario.files
            for service in file.services
        }
        self._devices = {one.name for file in self.files for one in file.volumes if one.device}
        self.tasks = {task.id: task for task in run.tasks}
        self._regular_requests = _by_entry(run.requests)
        self._all_requests = _by_entry([*run.requests, *run.requests_at_changes])
        hung = (task for task in run.tasks if task.hung_s < math.inf)
        self._hangs = [Fault("hang", task.node, task.hung_s, task.ended_s) for task in hung]
        self.cases: Counter[str] = Counter()
        """How often a check applied, was excused, or could not judge."""
        self.periods = list(self._periods())

    # --- tasks and requests

    def service_of(self, task: Task) -> Service | None:
        """Return the definition that a task runs. Only its settings for tasks are meaningful."""
        return self._services.get((task.stack, task.service, task.version))

    def data_of(self, stack: str, service: Service, mount: Mount, slot: int = 1) -> Data:
        if not mount.source:
            return Data("anonymous", stack, f"{stack}_{service.name}", slot, mount.target)
        if mount.source == SHARED_VOLUME:
            return Data("volume", STACK, SHARED_VOLUME)
        if is_volume(mount.source):
            kind = "device" if mount.source in self._devices else "volume"
            return Data(kind, stack, f"{stack}_{mount.source}")
        return Data("path" if mount.source.startswith("/") else "directory", stack, mount.source)

    def mounts_of(self, task: Task) -> list[tuple[Mount, Data]]:
        service = self.service_of(task)
        mounts = service.mounts if service else ()
        return [(mount, self.data_of(task.stack, service, mount, task.slot)) for mount in mounts]

    def running(self, at_s: float) -> list[Task]:
        return [task for task in self.run.tasks if task.started_s <= at_s < task.ended_s]

    def requests(
        self, entry: str, from_s: float, until_s: float, *, at_changes: bool = False
    ) -> list[Request]:
        """Return those that were sent in this time; with `at_changes`, also the irregular ones."""
        sent = (self._all_requests if at_changes else self._regular_requests).get(entry, [])
        first = bisect_left(sent, from_s, key=_sent_s)
        return sent[first : bisect_left(sent, until_s, key=_sent_s)]

    # --- time

    def faults(self, from_s: float, until_s: float) -> list[Fault]:
        """Return those that may affect this time."""
        faults = chain(self.run.faults, self._hangs)
        return [
            one for one in faults if one.started_s < until_s and from_s < one.ended_s + RECOVERY_S
        ]

    def is_undisturbed(self, period: Period) -> bool:
        return not self.faults(period.started_s, period.ended_s)

    def overlaps_another(self, period: Period) -> bool:
        """Return whether another step's command ran at the same time as its own."""
        own = period.command
        others = (one.command for one in self.periods if one is not period and one.command)
        return any(one.started_s < own.ended_s and period.started_s < one.ended_s for one in others)

    def between(self, from_s: float, until_s: float) -> list[Period]:
        return [one for one in self.periods if one.started_s < until_s and from_s < one.ended_s]

    def state_at(self, at_s: float) -> State:
        begun = [one.after for one in self.periods if one.started_s <= at_s]
        return begun[-1] if begun else State()

    # --- excuses

    def excusing_code(self, excuse: Excuse | None, at_s: float) -> str:
        """Return the code of the finding that excuses harm at this time, or ""."""
        for period in self.between(-math.inf, at_s) if excuse else ():
            if at_s < self._replaced_s(period, by_revision=not excuse.is_said_once):
                later = self._late_findings(period) if excuse.is_outcome else ()
                for line in (*findings_of(period.result), *later):
                    code = excuse.code_in(line.text, is_emergency=period.step.action in EMERGENCIES)
                    if code and (line.at_s < at_s or excuse.is_outcome):
                        return code
        return ""

    def _late_findings(self, period: Period) -> Iterator[Line]:
        """If no command sees a failure, as in a probation or a poll, `status` has its finding."""
        is_late = period.command.exit_code == 0 or period.file is None
        for status in self.run.statuses if period.result.commit or is_late else ():
            if period.started_s < status.started_s < period.ended_s:
                causes = (one["cause"] for one in problems_of(status) or ())
                yield from (
                    Line(status.ended_s, f"warning: {x[: x.rfind(']') + 1]}") for x in causes
                )

    def _replaced_s(self, period: Period, *, by_revision: bool) -> float:
        """Return when a step's findings end: with the next revision, or with the stack.

        A revision that fails does not replace one that succeeded.
        """
        own = period.command
        if own is None or (period.step.action == "deploy" and not was_applied(own)):
            return -math.inf
        for later in self.periods:
            if later.started_s > period.started_s and later.step.stack == period.step.stack:
                succeeds = later.command and not later.command.exit_code
                replaces = by_revision and later.revision and (succeeds or own.exit_code)
                if replaces or (succeeds and later.step.action == "remove-volumes"):
                    return max(later.started_s + PRINT_S, own.ended_s)
        return math.inf

    # --- what a file should do

    def can_run(self, file: File, state: State) -> bool:
        """Return whether the nodes surely have a place for the file's tasks and data."""
        services = file.active
        mounts = [mount for one in services for mount in one.mounts if not mount.read_only]
        is_constrained = any(one.node for earlier in self.files for one in earlier.services)
        fixed_paths = (".", "/") if is_constrained else "/"  # a drain moves a project's directory
        is_fixed = any(
            mount.source.startswith(fixed_paths) or (volume := file.volume(mount.source)).is_pinned
            or volume.device
            for mount in mounts
        )  # fmt: skip
        nodes = {one.node for one in services if one.node}
        if state.drained and (is_fixed or nodes or state.drained >= set(self.nodes)):
            return False
        if any(one.is_host_port and state.replicas(one) > 1 for one in services):
            return False
        return not (is_constrained and is_fixed) and not (len(nodes) > 1 and mounts)

    # --- the states

    def _periods(self) -> Iterator[Period]:
        results, state, revisions = self.run.results, State(), {}
        for index, result in enumerate(results):
            step, last = result.step, index
            while last + 1 < len(results) and results[last + 1].step.action in PASSIVE:
                last += 1
            if step.action in PASSIVE:
                continue
            file = step.file if step.stack == STACK and step.action == "deploy" else None
            if file and step.name:
                file = _with_service(state.file or File(()), file, step.name)
            if step.action == "rollback":
                target = re.search(r"to revision (\d+)", result.command.stdout)
                file = revisions.get(int(target[1])) if target else None
            rows = (row for later in results[index:] for row in later.history or ())
            own = (row for row in rows if mentions(row["reason"], reason_of(index)))
            revision = next((row["number"] for row in own), 0)
            if step.action in {"remove", "remove-volumes"}:
                revisions = {}
            elif revision and step.stack == STACK:
                revisions[revision] = state.file if step.action == "env-apply" else file
            after = self._after(state, result, file)
            yield Period(result, results[last], state, after, file, revision)
            state = after

    def _after(self, state: State, result: StepResult, file: File | None) -> State:
        step, command = result.step, result.command
        if step.action == "provide":
            return replace(state, is_provided=True)
        if command is None or step.stack != STACK:
            return state
        if file is not None and (step.action == "rollback" or was_applied(command)):
            deployed = file if step.action == "deploy" else state.deployed
            is_certain = step.client != "sdk" or command.exit_code == 0
            stopped = state.stopped if step.action == "rollback" or step.commit else frozenset()
            if stopped and state.file:  # a service that was removed returns as a new one
                names = {one.name for one in state.file.active}
                named = _announced_as_stopped(result, file)
                stopped = (stopped & names) | (named if stopped >= names else named & stopped)
            if state.was_stopped and state.file and step.action == "rollback":
                listed = {one.name for one in state.file.active}
                stopped |= _announced_as_stopped(result, file) - listed
            scaled = _kept_scales(state, command) if step.action == "rollback" else {}
            state = replace(state, is_certain=is_certain, scaled=scaled, stopped=stopped)
            return replace(state, file=file, deployed=deployed)
        if step.action in {
            "stack-start",
            "stack-restart",
        }:  # also if it fails; dependencies start too
            return replace(
                state, stopped=frozenset(), is_certain=state.is_certain and not command.exit_code
            )
        if step.action == "service-restart":
            state = replace(state, stopped=state.stopped - {step.name})
        is_pending = result.commit and result.commit.is_pending
        if is_pending or (command.exit_code and self.faults(command.started_s, command.ended_s)):
            drained = state.drained | {result.node} if step.action == "drain" else state.drained
            return replace(state, is_certain=False, drained=drained)
        is_refused = command.exit_code in {1, 2, 6}
        return state if is_refused else _after_command(state, step, result.node)


def _kept_scales(state: State, rollback: Command) -> dict[str, int]:
    """A rollback keeps the counts that commands have set, unless it says otherwise."""
    deployed = {one.name: one.replicas for one in state.file.active} if state.file else {}
    undone = " ".join(line.text for line in rollback.lines if "[ScaleUndone]" in line.text)
    return {
        name: count
        for name, count in state.scaled.items()
        if count != deployed.get(name, count) and not mentions(undone, f"{STACK}_{name}")
    }


def _sent_s(request: Request) -> float:
    return request.sent_s


def _by_entry(requests: list[Request]) -> dict[str, list[Request]]:
    groups: dict[str, list[Request]] = {}
    for request in sorted(requests, key=_sent_s):
        groups.setdefault(request.entry, []).append(request)
    return groups


def _announced_as_stopped(result: StepResult, file: File) -> set[str]:
    """A stopped stack may get further services without starting them, if it says so."""
    lines = [*result.command.lines, *(result.commit.findings if result.commit else ())]
    text = " ".join(line.text for line in lines if "[StackStaysStopped]" in line.text)
    return {one.name for one in file.active if mentions(text, f"{STACK}_{one.name}")}


def _with_service(base: File, file: File, name: str) -> File:
    """Return what is deployed after `stack deploy --service`."""
    new = {one.name: one for one in file.services if one.name == name}
    sources = {mount.source for one in new.values() for mount in one.mounts}
    volumes = {one.name: one for one in file.volumes if one.name in sources}
    return replace(
        base,
        services=tuple(({x.name: x for x in base.services} | new).values()),
        volumes=tuple(({x.name: x for x in base.volumes} | volumes).values()),
        profile=base.profile if base.services else file.profile,
    )


def lacks_dependency(period: Period) -> bool:
    """Return whether `--service` names a service that depends on one that is not deployed."""
    step, deployed = period.step, period.before.file or File(())
    selected = next((one for one in step.file.active if one.name == step.name), None)
    if selected is None:
        return False
    migrations = {one.name for one in step.file.active if one.role == "migration"}
    awaited = {selected.needs, *(migrations if selected.role == "server" else ())} - {""}
    return not awaited <= {one.name for one in deployed.active}


def adds_writer(period: Period) -> bool:
    """Return whether `--service` names a renamed service whose old version writes the same data."""
    step, deployed = period.step, period.before.file or File(())
    if step.action != "deploy" or not step.name:
        return False

    def written(services: Iterator[Service]) -> set[str]:
        return {x.source for one in services for x in one.mounts if x.source and not x.read_only}

    names = {one.name for one in step.file.active}
    old = written(one for one in deployed.active if one.name not in names)
    return not old.isdisjoint(written(one for one in step.file.active if one.name == step.name))


def _after_command(state: State, step: Step, node: str) -> State:
    names = {one.name for one in state.file.active} if state.file else set()
    removed = {"file": None, "deployed": None, "scaled": {}, "suspended": frozenset()}
    changes = {
        "remove": removed,
        "remove-volumes": removed,
        "rollback": {"is_certain": False},
        "service-rollback": {"is_certain": False},
        "scale": {"scaled": {**state.scaled, step.name: step.number}},
        "suspend": {"suspended": state.suspended | {step.name}},
        "stack-stop": {
            "stopped": state.stopped | ({step.name} if step.name else names),
            "was_stopped": True,
        },
        "drain": {"drained": state.drained | {node}},
        "activate": {"drained": state.drained - {node}},
        "invite": {"roles": state.roles | {step.name}},
    }
    return replace(state, **changes.get(step.action, {}))


def findings_of(result: StepResult) -> list[Line]:
    """Return what a step has told its user. A commit's risks count only with an approval."""
    commit = result.commit
    if result.command is None:
        return []
    if commit is None:
        return result.command.lines
    is_read = commit.is_approved or (commit.is_setup and commit.status is None)
    lines = (*result.command.lines, *commit.findings)
    return [one for one in lines if is_read or not one.text.startswith("risk: ")]


def was_applied(deployment: Command) -> bool:
    return CHANGE.search(deployment.stdout) is not None


def problems_of(status: Command) -> list[dict] | None:
    """Return the problems that `status` printed, or None if it got no answer from a leader."""
    swarm = (status.json() or {}).get("swarm")
    if swarm is None or any(one["reason"] == "NoLeader" for one in swarm["problems"]):
        return None
    return swarm["problems"]


def volume_row(result: StepResult | None, name: str) -> dict | None:
    """Return what `volume ls` said of a volume at the end of a step."""
    volumes = (row["volume"] for row in (result and result.volumes) or ())
    return next((one for one in volumes if one["spec"]["name"] == name), None)


def last_result(run: Run, before_s: float = math.inf) -> StepResult | None:
    return next((one for one in reversed(run.results) if one.ended_s <= before_s), None)
