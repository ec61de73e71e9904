"""Decides how long a task that is asked to stop keeps running for its requests.

The task leaves the routes, and waits up to its drain timeout for the open requests. If it was the
service's last task, new requests are held meanwhile. So that one long transfer does not make them
all wait, the task then returns to the routes:

    early requests   ──── until they end, or the timeout ────┐
    task             leaves ── serves while draining ────────┴ leaves ── drains again ── stops
    new requests     are held │ are served                   │ are held for the next task

The second drain has its own timeout, and does not wait for the early requests. A request is
identified by the source port of its connection, which both the routers and the task's sockets show.
"""

from copy import deepcopy

from swarmpy.core.container.requests import AMBIGUOUS_SHARE
from swarmpy.core.container.step import (
    DRAIN_POLL_S,
    IN_FLIGHT_S,
    UNROUTE_MAX_S,
    ObservedState,
    Report,
    Wait,
    drain_timeout_s,
    should_stop,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING

LONG_REQUEST_S = 0.5
"""A task returns to the routes if it still has requests after it has drained for this long."""


def needs_drain(task: Task, observed: ObservedState) -> bool:
    """Return whether the task is asked to stop and may have traffic."""
    receives_traffic = bool(
        task.ports or task.loopback_ports or task.addresses or observed.status.ports
    )
    return should_stop(task) and observed.status.state == TASK_STATE_RUNNING and receives_traffic


def drain_step(task: Task, observed: ObservedState, now_ms: int) -> Report | Wait | None:
    """Return the step of a task that is asked to stop; None when it may."""
    if not needs_drain(task, observed):
        return None
    since_ms = now_ms if observed.stop_since_ms is None else observed.stop_since_ms
    elapsed_s = (now_ms - since_ms) / 1000
    awaited = _awaited_requests(task, observed, elapsed_s)
    early = observed.requests.early or frozenset()
    timeout_ms = since_ms + int((task.drain_s + drain_timeout_s(task)) * 1000)
    poll_ms = min(timeout_ms, now_ms + int(DRAIN_POLL_S * 1000))

    if observed.status.serves_while_draining:
        return Wait(poll_ms) if awaited & early else _report(observed, is_serving=False)
    if awaited and elapsed_s >= LONG_REQUEST_S and _may_serve_again(observed):
        return _report(observed, is_serving=True)
    if awaited - early:
        return Wait(poll_ms)
    unrouted_ms = _unrouted_ms(task, observed, since_ms)
    return Wait(unrouted_ms) if now_ms < unrouted_ms else None


def _awaited_requests(task: Task, observed: ObservedState, elapsed_s: float) -> frozenset[int]:
    """Return the open requests that have time left."""
    requests, timeout_s = observed.requests, drain_timeout_s(task)
    if elapsed_s >= task.drain_s + timeout_s:
        return frozenset()
    if elapsed_s >= task.drain_s + timeout_s * AMBIGUOUS_SHARE:
        return requests.direct.union(requests.routed)
    return requests.ports


def _may_serve_again(observed: ObservedState) -> bool:
    """Only a leader can return a task to the routes, and it does so at most once."""
    is_first_drain = observed.requests.early is None
    is_ready = not observed.status.unready
    return is_first_drain and is_ready and observed.is_traffic_held and observed.has_leader


def _unrouted_ms(task: Task, observed: ObservedState, since_ms: int) -> int:
    """Return when no further request can arrive."""
    latest_ms = since_ms + int((task.drain_s or UNROUTE_MAX_S) * 1000)
    # In a second drain, the leader's notice may still refer to the first one.
    if observed.unrouted_at_ms is None or task.drain_s or observed.requests.early is not None:
        return latest_ms
    in_flight_ms = int(IN_FLIGHT_S * 1000) if task.ports and not observed.has_no_clients else 0
    return min(latest_ms, observed.unrouted_at_ms + in_flight_ms)


def _report(observed: ObservedState, *, is_serving: bool) -> Report:
    status = deepcopy(observed.status)
    status.serves_while_draining = is_serving
    return Report(status)
