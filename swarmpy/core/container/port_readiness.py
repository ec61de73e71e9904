"""Decides when a plain task with a published TCP port or a route is ready for traffic.

    container starts ── passes its health check, if any ── listens on an awaited port
      ── listens on the further awaited ports that its predecessor listened on ── RUNNING

The wait for the first port has a limit. A task that reaches it gets traffic and a warning. It
fails instead if it is a new version, its predecessor did listen, and it is healthy or listens
elsewhere. A task does not wait if its predecessor did not listen either, or if its sockets cannot
be read.

The wait for further ports ends at the same limit, or just before the service's hold does. It never
fails a task. A task records only the ports that it has opened itself, so a port that stays closed
does not delay its successor.

A service that only other services call names no port. If it has a network or a dependent, its
tasks wait for a port that their predecessor had. That is a guess, so it never fails or warns.
A task that has passed a health check only reports its ports.

A task with a migration time (update/migrations.py) waits without a limit while it listens on no
port. The manager ends that wait.
"""

from collections.abc import Collection, Iterable
from copy import deepcopy
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from swarmpy.core.container.state import Container, Listeners
from swarmpy.core.findings.causes import add_warnings, coded, warning_cause
from swarmpy.core.model.pod import needs_sandbox
from swarmpy.core.routes.fallback_port import DEFAULT_PORT
from swarmpy.pb.causes_pb2 import CAUSE_NOT_LISTENING
from swarmpy.pb.objects_pb2 import Listening, Task, TaskStatus
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, TASK_STATE_RUNNING

LIMIT_MS: Final = 60_000
"""The shortest wait of a task that may still be starting."""
STARTED_LIMIT_MS: Final = 15_000
"""The same for one that appears to have finished starting."""
SLOWDOWN, MAX_LIMIT_MS = 2, 300_000
"""A task may take this many times as long as its predecessor, up to a limit."""
POLL_MIN_S, POLL_MAX_S, POLL_SHARE = 0.05, 0.5, 0.05
"""The delay between two checks is this share of the time waited, within these bounds."""
LATE_POLL_S: Final = 5.0
"""The delay for a task that got traffic without listening. Its successor needs to know."""
HOLD_MARGIN_S: Final = 3.0
"""The time that every node needs to learn that a task is ready, before its hold expires."""
FALLBACK_MS: Final = 3_000
"""How long port 80 is awaited in preference to a fallback port, if no predecessor used either."""
FIRST_EPHEMERAL_PORT: Final = 32768
MAX_OTHER_PORTS: Final = 16


# --- the manager's part


def awaited_ports(task: Task) -> list[int]:
    """Return the container ports to which a plain task's published TCP ports and routes lead."""
    ports = (*task.ports, *(claim.port for claim in task.loopback_ports))
    targets = {port.target for port in ports if port.protocol == PROTOCOL_TCP}
    return sorted(targets) if targets and not needs_sandbox(task.spec) else []


def latest_listening(tasks: Iterable[Task]) -> Listening | None:
    """Return the latest result of a wait for ports among the tasks of a service."""
    tasks = sorted(tasks, key=lambda task: task.sequence, reverse=True)
    reported = (task.status.listening for task in tasks if task.status.HasField("listening"))
    inherited = (task.previous_listening for task in tasks if task.HasField("previous_listening"))
    return next(reported, None) or next(inherited, None)


def inherited_readiness(tasks: Iterable[Task], now_ms: int) -> Task:
    """Return the fields that a new task takes from the latest tasks of its service."""
    tasks = sorted(tasks, key=lambda task: task.sequence, reverse=True)
    return Task(
        previous_listening=latest_listening(tasks),
        unready_since_ms=(tasks[0].unready_since_ms if tasks else 0) or now_ms,
    )


# --- the agent's part


@dataclass(frozen=True, slots=True)
class PortCheck:
    """The result of one check. The defaults leave a task's readiness to its container's state."""

    is_waiting: bool = False
    closed_ports: frozenset[int] = frozenset()
    """The further ports that it waits for, once its first port is open."""
    error: str = ""
    """Why the task must fail."""
    listening: Listening | None = None
    """The new value for the task's status, which `warning` accompanies."""
    warning: str = ""
    next_s: float | None = None
    """The delay until the next check; None if none is needed."""
    has_earlier_ports: bool = False
    """A reused container listens again where it did before (reuse.py)."""


@dataclass(frozen=True, slots=True)
class PortWait:
    """The times that limit a task's wait for its ports."""

    waited_ms: int
    """How long the task has needed checks."""
    migrated_ms: int = 0
    """The part of that time in which it may have been migrating."""
    hold_left_s: float = inf
    """The time until the hold of its service expires; infinite if there is no hold."""


def needs_check(task: Task, status: TaskStatus, container: Container) -> bool:
    """Return whether the container's sockets should be read now."""
    is_checked = task.awaited_ports or task.learns_ports
    if not is_checked or not container.running or container.healthy is False:
        return False
    if _gets_no_traffic(status):
        return True
    if not status.HasField("listening"):
        return task.learns_ports  # release 0.5 did not report them for a task with a health check
    return not _has_final_port(status.listening) or _may_open_more(task, status.listening)


def has_no_port(task: Task, found: Listeners) -> bool:
    """Ephemeral ports and those at localhost, such as the engine's DNS, count only if awaited."""
    if (found.reachable | found.loopback).intersection(task.awaited_ports):
        return False
    return all(port >= FIRST_EPHEMERAL_PORT for port in found.reachable)


def check_ports(
    task: Task, status: TaskStatus, found: Listeners, wait: PortWait, *, is_healthy: bool
) -> PortCheck:
    """Judge the sockets of a task that `needs_check`."""
    if _has_final_port(status.listening) and not _gets_no_traffic(status):
        first = PortCheck()
    else:
        first = _check_first_port(task, status, found, wait, is_healthy=is_healthy)
    return _check_further_ports(task, status, found, wait, first)


def _check_first_port(  # noqa: PLR0911
    task: Task, status: TaskStatus, found: Listeners, wait: PortWait, *, is_healthy: bool
) -> PortCheck:
    """Wait until the task listens on any one of its awaited ports."""
    waited_ms = wait.waited_ms
    awaited = frozenset([DEFAULT_PORT] if found.fallback_port else task.awaited_ports)
    previous = task.previous_listening
    others = sorted(port for port in found.reachable - awaited if port < FIRST_EPHEMERAL_PORT)
    result = Listening(awaited_ports=task.awaited_ports, spec_version=task.spec_version)
    if task.learns_ports and (
        check := _check_learned(task, status, others, waited_ms, is_healthy=is_healthy)
    ):
        return check
    if found.fallback_port in found.reachable and DEFAULT_PORT not in found.reachable:
        result.fallback_port = found.fallback_port
        return _check_fallback(task, status, result, waited_ms)
    if task.learns_ports or awaited & found.reachable:
        # The wait for a wrong guess is no start time, and would double the next limit.
        is_wrong_guess = task.learns_ports and _lacks_learned_ports(previous, others)
        result.found, result.after_ms = True, previous.after_ms if is_wrong_guess else waited_ms
        result.other_ports.extend(others[:MAX_OTHER_PORTS])
        return PortCheck(listening=result)
    if not _gets_no_traffic(status):
        return PortCheck(next_s=LATE_POLL_S)

    # A port that the predecessor had besides the awaited ones, such as for metrics, proves nothing.
    elsewhere = frozenset(others).difference(previous.other_ports) | (awaited & found.loopback)
    is_update = previous.found and previous.spec_version != task.spec_version
    may_fail = is_update and status.state < TASK_STATE_RUNNING and (is_healthy or bool(elsewhere))
    has_started = (is_healthy and bool(elsewhere or not previous.found)) or (
        not elsewhere.isdisjoint(set(previous.awaited_ports) - awaited)
    )
    limit_ms = listen_limit_ms(previous, has_started=has_started)
    if may_fail:  # a start that is merely slow succeeds on a later attempt
        limit_ms *= 1 + task.previous.failures
    is_skipped = not previous.found and previous.awaited_ports == task.awaited_ports
    if waited_ms - wait.migrated_ms < limit_ms and not is_skipped:
        return keep_waiting(waited_ms)

    when = "yet, and neither did its predecessor" if is_skipped else f"after {waited_ms // 1000} s"
    problem = f"the task does not listen on {describe_ports(awaited)} {when}"
    problem += _describe_other_ports(awaited & found.loopback, others)
    if may_fail:
        remedy = "correct the port, or give a slow start a health check that tests it"
        return PortCheck(is_waiting=True, error=coded(CAUSE_NOT_LISTENING, f"{problem}; {remedy}"))
    warning = f"{problem}; requests to its published ports and routes fail until it does"
    return PortCheck(
        listening=result, warning=coded(CAUSE_NOT_LISTENING, warning), next_s=LATE_POLL_S
    )


def _describe_other_ports(local: Collection[int], others: Collection[int]) -> str:
    if local:
        return f"; it listens on {describe_ports(local)} only at localhost, so bind 0.0.0.0"
    return f"; it listens on {describe_ports(others)}" if others else ""


def _check_further_ports(
    task: Task, status: TaskStatus, found: Listeners, wait: PortWait, first: PortCheck
) -> PortCheck:
    """Return `first`, the check of the first port, extended to the other awaited ports."""
    previous, reported = task.previous_listening, status.listening
    result = deepcopy(reported if first.listening is None else first.listening)
    if first.is_waiting or not (result.found and task.awaited_ports):
        return first
    awaited = frozenset(task.awaited_ports)
    if result.fallback_port:
        awaited -= {DEFAULT_PORT}
    inherited = awaited & {*previous.open_ports, *previous.other_ports, previous.fallback_port}

    # After a restart in place, the predecessor is the task's own previous run.
    expected = awaited.intersection(reported.open_ports) if reported.found else inherited
    if (closed := expected - found.reachable) and _gets_no_traffic(status):
        limit_ms = listen_limit_ms(previous, has_started=False)
        if wait.waited_ms - wait.migrated_ms < limit_ms and wait.hold_left_s > HOLD_MARGIN_S:
            return replace(keep_waiting(wait.waited_ms), closed_ports=closed)
        # This wait is no start time, and would double the next limit.
        result.after_ms = min(result.after_ms, previous.after_ms)

    result.open_ports[:] = sorted({*reported.open_ports, *(awaited & found.reachable)})
    warning = ""
    if missing := inherited.difference(result.open_ports):
        warning = coded(
            CAUSE_NOT_LISTENING,
            f"the task does not listen on {describe_ports(missing)}, although its predecessor did; "
            "requests that lead there fail until it does",
        )
    next_s = first.next_s
    if missing or (_may_open_more(task, result) and wait.waited_ms < MAX_LIMIT_MS):
        # The first checks are frequent, because the next deployment may follow at once.
        next_s = min(max(POLL_MAX_S, POLL_SHARE * wait.waited_ms / 1000), LATE_POLL_S)
    if first.listening is None and result == reported:
        return PortCheck(next_s=next_s)
    return PortCheck(listening=result, warning=warning, next_s=next_s)


def check_unhealthy(task: Task, status: TaskStatus, found: Listeners, wait: PortWait) -> PortCheck:
    """Judge the sockets of a task with a failing health check. It is ready only while it listens.

    It fails only if its deployment ignores the check, and then as a task without one does.
    """
    may_fail = task.health_rule.is_waived and status.state < TASK_STATE_RUNNING
    waiting = status if may_fail else TaskStatus(state=TASK_STATE_RUNNING, unready=True)
    check = _check_first_port(task, waiting, found, wait, is_healthy=False)
    if check.listening is None:
        return check
    result, known = check.listening, status.listening
    is_server = task.awaited_ports or task.previous_listening.other_ports
    if is_server and not result.found:
        return keep_waiting(wait.waited_ms)
    is_same = (result.found, result.fallback_port) == (known.found, known.fallback_port)
    is_reported = is_same and status.HasField("listening")
    first = PortCheck(listening=None if is_reported else result, next_s=LATE_POLL_S)
    return _check_further_ports(task, status, found, wait, first)


def _check_fallback(task: Task, status: TaskStatus, result: Listening, waited_ms: int) -> PortCheck:
    """Accept the fallback port, and keep checking for a while whether port 80 opens after all."""
    previous = task.previous_listening
    if status.listening.fallback_port and not _gets_no_traffic(status):
        return PortCheck(next_s=LATE_POLL_S if waited_ms < MAX_LIMIT_MS else None)
    limit_ms = listen_limit_ms(previous, has_started=True) if previous.found else FALLBACK_MS
    if waited_ms < limit_ms and not previous.fallback_port and _gets_no_traffic(status):
        return keep_waiting(waited_ms)
    result.found, result.after_ms = True, waited_ms
    return PortCheck(listening=result, next_s=LATE_POLL_S)


def _check_learned(
    task: Task, status: TaskStatus, ports: Collection[int], waited_ms: int, *, is_healthy: bool
) -> PortCheck | None:
    """Return None once a task that names no port has `ports` to pass on to its successor."""
    previous, is_starting = task.previous_listening, _gets_no_traffic(status)
    is_missing = not is_healthy and _lacks_learned_ports(previous, ports)
    if is_starting and is_missing and waited_ms < listen_limit_ms(previous, has_started=False):
        return keep_waiting(waited_ms)
    nothing = Listening(spec_version=task.spec_version) if is_starting else None
    next_s = LATE_POLL_S if waited_ms < MAX_LIMIT_MS else None  # a worker never listens
    return None if ports else PortCheck(listening=nothing, next_s=next_s)


def _lacks_learned_ports(previous: Listening, ports: Collection[int]) -> bool:
    return bool(previous.other_ports) and set(ports).isdisjoint(previous.other_ports)


def listen_limit_ms(previous: Listening, *, has_started: bool) -> int:
    """Return how long a task may take to listen."""
    usual_ms = min(SLOWDOWN * previous.after_ms, MAX_LIMIT_MS)
    return max(STARTED_LIMIT_MS if has_started else LIMIT_MS, usual_ms)


def keep_waiting(waited_ms: int) -> PortCheck:
    delay_s = min(max(POLL_MIN_S, POLL_SHARE * waited_ms / 1000), POLL_MAX_S)
    return PortCheck(is_waiting=True, next_s=delay_s)


def record_check(status: TaskStatus, check: PortCheck) -> None:
    """Write the result of a finished wait to a status. It replaces that of an earlier one."""
    if check.has_earlier_ports:
        del status.offline_restarts.closed_ports[:]
    if check.listening is not None:
        status.listening.CopyFrom(check.listening)
        for text in [x for x in status.warnings if warning_cause(status, x) == CAUSE_NOT_LISTENING]:
            status.warnings.remove(text)
            status.warning_causes.pop(text, None)
        add_warnings(status, check.warning)


def describe_ports(ports: Collection[int]) -> str:
    """Return "port 80" or "ports 80, 443". A long list is shortened."""
    shown = [*map(str, sorted(ports)[:5]), *(["..."] if len(ports) > 5 else [])]
    return f"port{'s' if len(ports) > 1 else ''} {', '.join(shown)}"


def _has_final_port(listening: Listening) -> bool:
    """Return whether the task has opened a first port that port 80 cannot replace later."""
    return listening.found and not listening.fallback_port


def _may_open_more(task: Task, listening: Listening) -> bool:
    """Return whether an awaited port is not recorded as open. Release 0.6 recorded none."""
    return not set(listening.open_ports).issuperset(task.awaited_ports)


def _gets_no_traffic(status: TaskStatus) -> bool:
    return status.state < TASK_STATE_RUNNING or status.unready
