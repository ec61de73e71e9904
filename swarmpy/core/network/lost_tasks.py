"""Decides which connections are reset because their task was lost and has been replaced.

    old task   ready ── its host fails ── its node is down ── given up
    new task                                                  created ── ready
    clients    served │◀───────────────── wait ────────────────────────▶│ reset, and reconnect

A host that fails closes no connection. Nothing is reset before the replacement serves, because the
old task may continue after a short outage, and still serves if only its daemon has failed.
"""

from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from swarmpy.core.model.node import is_down
from swarmpy.core.model.task import is_running, is_terminated, is_up, should_run, since_ms
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.pb.dispatcher_pb2 import LostTask, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Network, NetworkAddress, Node, Task
from swarmpy.pb.types_pb2 import PROTOCOL_TCP, TASK_STATE_FAILED, TASK_STATE_ORPHANED

_KILLED_CODE: Final = 137
"""A fence cuts a container off before it kills it."""
_LOST_CODE: Final = 255
"""What an engine reports for the containers that ran when the power failed."""
_RESTART_MS: Final = 5000
"""An agent of 0.6 records only that a container has started again. No reboot is this fast."""


class Destination(NamedTuple):
    """One end of a TCP connection."""

    address: str
    port: int = 0
    """0 stands for every port."""


type Resets = Mapping[Destination, float]
"""For how many seconds a connection to each destination must have received nothing to be reset.

With 0, all are reset. A longer time spares the connections to a new owner of the destination.
"""


def has_ended_silently(task: Task) -> bool:
    """Return whether a task may have terminated without closing its connections."""
    status = task.status
    if not (is_terminated(task) and status.started_at_ms):
        return False
    was_killed = not status.exited or status.exit_code == _KILLED_CODE
    return (
        status.state == TASK_STATE_ORPHANED
        or (status.state == TASK_STATE_FAILED and was_killed)
        or _LOST_CODE in (status.exit_code, *(one.exit_code for one in status.containers))
    )


def lost_tasks(tasks: Collection[Task], nodes: Mapping[str, Node]) -> Iterator[LostTask]:
    """Yield the lost tasks of a service or load balancer whose replacements serve.

    Any task replaces one that has terminated. Otherwise it must be in the same slot. A task that
    was restarted in place replaces its own earlier run.
    """
    lost = [task for task in tasks if _is_lost(task, nodes)]
    if not lost:
        return
    served = {(one.service_id, one.slot) for one in tasks if is_up(one, nodes.get(one.node_id))}
    for task in sorted(lost, key=lambda task: task.id):
        if (is_terminated(task) and served) or (task.service_id, task.slot) in served:
            yield _describe(task, nodes.get(task.node_id))


def _is_lost(task: Task, nodes: Mapping[str, Node]) -> bool:
    if should_run(task):
        return bool(_earlier_run_ended_ms(task)) and is_running(task)
    return is_down(nodes.get(task.node_id)) if is_running(task) else has_ended_silently(task)


def _earlier_run_ended_ms(task: Task) -> int:
    """Return a time between a possible power failure and the task's restart in place, or 0."""
    if not task.status.containers:
        record = task.status.offline_restarts
        return record.earlier_run.ended_at_ms or max(0, record.restarted_at_ms - _RESTART_MS)
    main = (one for one in task.status.containers if one.started or not one.init)
    return min(
        (one.finished_at_ms if one.exit_code == _LOST_CODE else 0 for one in main), default=0
    )


def _describe(task: Task, node: Node | None) -> LostTask:
    ports = task.status.ports
    if should_run(task):
        ports = task.status.offline_restarts.earlier_run.ports or ports
    lost = LostTask(
        task_id=task.id,
        node_id=task.node_id,
        addresses=task.addresses,
        host="" if node is None else node.status.address,
        ports=(one.host_port for one in ports if one.protocol == PROTOCOL_TCP),
    )
    if should_run(task):
        lost.has_ended, lost.lost_at_ms = True, _earlier_run_ended_ms(task)
        lost.task_id = f"{task.id}/{lost.lost_at_ms}"
    elif node is None or is_terminated(task):
        lost.has_ended, lost.lost_at_ms = True, since_ms(task)
        lost.may_run = task.status.state == TASK_STATE_ORPHANED and (node is None or is_down(node))
    else:
        lost.may_run, lost.lost_at_ms = True, node.status.since_ms
    return lost


def destinations_in_use(
    services: Iterable[ServiceEndpoints],
    gossiped: Iterable[GossipEndpoint],
    local: Iterable[Task],
    lost_ids: Container[str],
) -> set[Destination]:
    """Return the addresses and ports that a node knows to belong to anything but a lost task."""
    owners = [(one.task_id, _destination(one)) for one in gossiped]
    for task in local:
        owners += ((task.id, _destination(at)) for at in task.addresses if not is_terminated(task))
    for service in services:
        owners += ((service.id, Destination(one.virtual_address)) for one in service.networks)
        for member in (*service.members, *service.unready_members):
            owners += ((member.task_id, _destination(at)) for at in member.addresses)
        for frontend in service.frontends:
            owners += ((one.task_id, Destination(one.host, one.port)) for one in frontend.backends)
    return {destination for owner_id, destination in owners if owner_id not in lost_ids}


def resets_for(
    lost: Iterable[LostTask],
    networks: Mapping[str, Network],
    in_use: Container[Destination],
    now_ms: int,
) -> Resets:
    """Return what a node with these networks resets."""
    resets: dict[Destination, float] = {}
    dual_stack = DualStack.of(networks.values())
    for task in lost:
        addresses = (_destination(one) for one in task.addresses if one.network_id in networks)
        ports = (Destination(task.host, port) for port in task.ports if port and task.host)
        for key in (*addresses, *ports):
            is_only_owner = task.may_run and key not in in_use
            silent_s = 0.0 if is_only_owner else max(1.0, (now_ms - task.lost_at_ms) / 1000)
            resets[key] = min(silent_s, resets.get(key, silent_s))
            if not key.port and (ipv6 := dual_stack.ipv6(key.address)):
                resets[Destination(ipv6)] = resets[key]
    return resets


def _destination(holder: NetworkAddress | GossipEndpoint) -> Destination:
    return Destination(holder.address.partition("/")[0])
