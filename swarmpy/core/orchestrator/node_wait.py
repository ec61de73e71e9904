"""Decides how long a task keeps its slot on a node that is down.

    node   ready ── down ─────────── the wait ───────────│
    task   RUNNING, as far as the managers know          │ SHUTDOWN, and a replacement

A node that is only cut off still runs its tasks, so a replacement is a second instance. That helps
a server, whose clients need one that they can reach. A scheduler would do its work twice.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from swarmpy.core.container.port_readiness import latest_listening
from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    can_be_scaled,
    desired_replicas,
    is_from_compose,
    requests_ports,
    rules_of,
)
from swarmpy.core.model.task import is_live
from swarmpy.core.orchestrator.kept_containers import reuse_from_ms
from swarmpy.pb.objects_pb2 import CronJob, Node, Service, Task
from swarmpy.pb.specs_pb2 import CONCURRENCY_POLICY_FORBID

DEFAULT_WAIT_MS: Final = 60_000
ONLY_NODE_WAIT_MS: Final = 24 * 3600 * 1000
"""No other node could run a replacement, and a task that waits keeps its container."""


def node_wait_ms(
    service: Service,
    tasks: Iterable[Task],
    cron_job: CronJob | None,
    *,
    has_dependents: bool,
    has_one_node: bool = False,
) -> int:
    """Return how long a service's tasks wait for a node. `cron_job` is given for its runs."""
    if not can_be_scaled(service):  # no other node replaces a global or bare task
        return 0
    if has_one_node and reuse_from_ms(service) is not None:
        return ONLY_NODE_WAIT_MS
    if service.spec.HasField("wait_for_node_s"):
        return round(service.spec.wait_for_node_s * 1000)
    if cron_job is not None:
        forbids_overlap = cron_job.spec.concurrency_policy == CONCURRENCY_POLICY_FORBID
        waits = forbids_overlap and not rules_of(service.spec).is_kubernetes
        return DEFAULT_WAIT_MS if waits else 0
    is_single = desired_replicas(service) == 1 and is_from_compose(service)
    has_clients = has_dependents or requests_ports(service)  # a route also requests a port
    if has_clients or not is_single:
        return 0
    listening = latest_listening(tasks)
    return 0 if listening is not None and listening.found else DEFAULT_WAIT_MS


def wait_end_ms(node: Node | None, wait_ms: int, now_ms: int) -> int | None:
    """Return when the wait for a node ends, or None if it is not being waited for."""
    if not wait_ms or node is None or not is_down(node):
        return None
    if is_in_future(node.status.since_ms, now_ms):
        return None
    end_ms = node.status.since_ms + wait_ms
    return end_ms if now_ms < end_ms else None


def next_wait_end_ms(
    tasks: Iterable[Task], nodes: Mapping[str, Node], wait_ms: int, now_ms: int
) -> int | None:
    """Return when the next wait of a task that may be running ends, or None if none waits."""
    if not wait_ms:
        return None
    ends = (wait_end_ms(nodes.get(x.node_id), wait_ms, now_ms) for x in tasks if is_live(x))
    return min(filter(None, ends), default=None)
