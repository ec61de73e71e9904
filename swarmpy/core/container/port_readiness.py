"""Decides when a plain task with a published TCP port or a route is ready for traffic.

    container starts ── passes its health check, if any ── listens on an awaited port ── RUNNING

The wait for a port has a limit. A task that reaches it gets traffic and a warning. It fails instead
if it is a new version, its predecessor did listen, and it is healthy or listens elsewhere. A task
does not wait if its predecessor did not listen either, or if its sockets cannot be read.

A service that only other services call names no port. If it has a network or a dependent, its
tasks wait for a port that their predecessor had. That is a guess, so it never fails or warns.
A task that has passed a health check only reports its ports.

A task with a migration time (update/migrations.py) waits without a limit while it listens on no
port. The manager ends that wait at the progress deadline.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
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
    error: str = ""
    """Why the task must fail."""
    listening: Listening | None = None
    """The new value for the task's status, which `warning` accompanies."""
    warning: str = ""
    next_s: float | None = None
    """The delay until the next check; None if none is needed."""


def needs_check(task: Task, status: TaskStatus, container: Container) -> bool:
    """Return whether the container's sockets should be read now."""
    is_checked = task.awaited_ports or task.learns_ports
    if not is_checked or not container.running or container.healthy is False:
        return False
    if _gets_no_traffic(status):
        return True
    if not status.HasField("listening"):
        return task.learns_ports  # release 0.5 did not report them for a task with a health check
    return bool(status.listening.fallback_port) or not status.listening.found


def has_no_port(task: Task, found: Listeners) -> bool:
    """Ephemeral ports and those at localhost, such as the engine's DNS, count only if awaited."""
    if (found.reachable | found.loopback).intersection(task.awaited_ports):
        return False
    return all(port >= FIRST_EPHEMERAL_PORT for port in found.reachable)


def check_ports(  # noqa: PLR0911
    task: Task,
    status: TaskStatus,
    found: Listeners,
    waited_ms: int,
    *,
    is_healthy: bool,
    migrated_ms: int = 0,
) -> PortCheck:
    """Judge the sockets of a task that `needs_check`, and has needed it for `waited_ms`.

    `migrated_ms` is the part of that time in which it may have been migrating.
    """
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
    if waited_ms - migrated_ms < limit_ms and not is_skipped:
        return keep_waiting(waited_ms)

    when = "yet, and neither did its predecessor" if is_skipped else f"after {waited_ms // 1000} s"
    problem = f"the task does not listen on {describe_ports(awaited)} {when}"
    if local := awaited & found.loopback:
        problem += f"; it listens on {describe_ports(local)} only at localhost, so bind 0.0.0.0"
    elif others:
        problem += f"; it listens on {describe_ports(others)}"
    if may_fail:
        remedy = "correct the port, or give a slow start a health check that tests it"
        return PortCheck(is_waiting=True, error=coded(CAUSE_NOT_LISTENING, f"{problem}; {remedy}"))
    warning = f"{problem}; requests to its published ports and routes fail until it does"
    return PortCheck(
        listening=result, warning=coded(CAUSE_NOT_LISTENING, warning), next_s=LATE_POLL_S
    )


def check_unhealthy(
    task: Task, status: TaskStatus, found: Listeners, waited_ms: int, migrated_ms: int = 0
) -> PortCheck:
    """Judge the sockets of a task with a failing health check. It is ready only while it listens.

    It fails only if its deployment ignores the check, and then as a task without one does.
    """
    may_fail = task.health_rule.is_waived and status.state < TASK_STATE_RUNNING
    waiting = status if may_fail else TaskStatus(state=TASK_STATE_RUNNING, unready=True)
    check = check_ports(task, waiting, found, waited_ms, is_healthy=False, migrated_ms=migrated_ms)
    if check.listening is None:
        return check
    result, known = check.listening, status.listening
    is_server = task.awaited_ports or task.previous_listening.other_ports
    if is_server and not result.found:
        return keep_waiting(waited_ms)
    is_same = (result.found, result.fallback_port) == (known.found, known.fallback_port)
    is_reported = is_same and status.HasField("listening")
    return PortCheck(listening=None if is_reported else result, next_s=LATE_POLL_S)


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


def _gets_no_traffic(status: TaskStatus) -> bool:
    return status.state < TASK_STATE_RUNNING or status.unready
