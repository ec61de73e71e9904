"""Marks the problems that only follow from another one, so that each cause is shown once."""

from collections.abc import Iterator, Sequence

from swarmpy.core.findings.catalogue.status import reason_of
from swarmpy.core.model.node import has_lost_engine, needs_repair, reboot_phase
from swarmpy.core.model.task import is_live, is_up, occupies_slot
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.pb.monitoring_pb2 import HealthProblem


def mark_consequences(snapshot: Snapshot, problems: Sequence[HealthProblem]) -> None:
    """Set `caused_by` to the id of a node with a problem, or to that of the failing service."""
    failed = {one.id for one in problems if one.kind == "node" and reason_of(one.reason).fails_node}
    troubled = {one.id for one in problems if one.kind == "node"}
    for problem in problems if troubled else ():
        causes = set(failed)
        if problem.reason == "TasksPending":
            causes.update(key for key in troubled if needs_repair(snapshot.view.nodes.get(key)))
        problem.caused_by = min(causes.intersection(_nodes_behind(snapshot, problem)), default="")
    failing = {one.id for one in problems if one.reason in {"TasksFailing", "Unhealthy"}}
    for problem in problems:
        if problem.reason == "RolloutPaused" and problem.id in failing:
            problem.caused_by = problem.id


def lost_nodes(snapshot: Snapshot, problems: Sequence[HealthProblem]) -> list[str]:
    """Return the ids of the down or removed nodes in the problems, first those with needed data.

    A node that lacks only its engine is not lost, and starting the engine loses nothing.
    """
    volumes = (one.id for one in problems if one.reason == "VolumeUnreachable")
    owners = [key for volume_id in volumes for key in snapshot.view.volumes.get(volume_id).node_ids]
    down = [one.id for one in problems if one.reason == "NodeDown"]
    without_engine = {node.id for node in snapshot.view.nodes if has_lost_engine(node)}
    return [key for key in dict.fromkeys([*owners, *down]) if key not in without_engine]


def is_planned(snapshot: Snapshot, problem: HealthProblem) -> bool:
    """Return whether a reboot that is on schedule explains a problem.

    That includes the failures of all services in the stacks of the node's tasks, which may need
    one that is down.
    """
    view, reason = snapshot.view, reason_of(problem.reason)
    nodes = {node.id: node for node in view.nodes if reboot_phase(node)}
    if not nodes or problem.kind == "node":
        return problem.id in nodes
    behind = set(_nodes_behind(snapshot, problem))
    if problem.kind == "cluster":
        return bool(behind) and behind <= nodes.keys()
    if "TasksFailing" in {reason.code, reason.stage_of} and (own := view.services.find(problem.id)):
        rows = (view.services.find(key) for node in nodes.values() for key in node.reboot.ready)
        return (own.stack_id or own.id) in {row.stack_id or row.id for row in rows if row}
    has_standby = any(problem.id in node.reboot.standby_volume_ids for node in nodes.values())
    return not behind.isdisjoint(nodes) or (has_standby and problem.reason == "StandbyMissing")


def _nodes_behind(snapshot: Snapshot, problem: HealthProblem) -> Iterator[str]:
    """Yield the nodes whose failure would explain the problem."""
    view = snapshot.view
    if problem.reason in {"QuorumAtRisk", "ManagerUnreachable"}:
        yield from snapshot.managers - snapshot.reachable
    elif reason_of(problem.reason).needs_volume_node and (volume := view.volumes.find(problem.id)):
        yield from volume.node_ids
        if problem.reason in {"StandbyStale", "FailoverUnavailable"}:
            yield volume.standby.node_id
    elif problem.reason in {"TasksNotReady", "TasksPending"}:
        for task in filter(is_live, view.tasks.by("service_id", problem.id)):
            if not is_up(task, view.nodes.find(task.node_id)) and (
                occupies_slot(task) or problem.reason == "TasksPending"
            ):
                yield task.node_id
