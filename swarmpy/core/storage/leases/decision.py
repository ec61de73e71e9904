"""Decides from the silence of a source whether its lease has ended, and whether to fail over."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from swarmpy.core.model.events import format_utc_time, node_name, start_hint
from swarmpy.core.model.node import has_lost_engine, is_ready
from swarmpy.core.model.standby import is_fenced, max_age_s
from swarmpy.core.storage.leases.terms import Obstacle, is_held_elsewhere, revoked_by
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.leases_pb2 import WitnessedLease
from swarmpy.pb.objects_pb2 import Node, Volume


@dataclass(frozen=True, slots=True)
class Silence:
    """How long a lease has certainly not been renewed."""

    leader_s: float
    standby: WitnessedLease | None
    """The standby's recent report, if there is one."""


def has_ended(volume: Volume, silence: Silence) -> bool:
    """Return whether the source is fenced, and stays so during the volume's failover."""
    report, terms = silence.standby, volume.standby.lease.terms
    if report is None or report.terms != terms or not revoked_by(volume):
        return False
    is_silent = min(silence.leader_s, report.silent_s) >= terms.failover_after_s
    return is_silent and report.revoked_by == revoked_by(volume)


def are_fenced(volumes: Iterable[Volume]) -> bool:
    """Return whether a failover may leave FENCING. A volume without a lease has needed force."""
    leases = ((volume.standby.lease, volume.move.id) for volume in volumes)
    return all(not lease.armed_epoch or lease.ended_for == move_id for lease, move_id in leases)


def is_overdue(volume: Volume, silence: Silence, nodes: Mapping[str, Node]) -> bool:
    """Return whether the leader has waited long enough for the source."""
    source, terms = nodes.get(owner_id(volume)), volume.standby.lease.terms
    is_lost = source is None or not is_ready(source) or is_held_elsewhere(volume, source)
    is_lost |= source is not None and source.status.address in source.description.missing_addresses
    return is_lost and bool(terms.id) and silence.leader_s >= terms.failover_after_s


def is_engine_overdue(volume: Volume, nodes: Mapping[str, Node], now_ms: int) -> bool:
    """Return whether the leader has waited long enough for the source's engine."""
    source = nodes.get(owner_id(volume))
    if source is None or not has_lost_engine(source):
        return False
    silent_s = (now_ms - source.status.engine_silent_since_ms) / 1000
    return silent_s >= volume.standby.lease.terms.failover_after_s


def handover_obstacle(
    volume: Volume, unused_s: float, nodes: Mapping[str, Node], now_ms: int
) -> Obstacle | None:
    """Return why a volume whose engine is overdue stays. It has had no writer for `unused_s`."""
    source = node_name(nodes.get(owner_id(volume)), owner_id(volume))
    start = start_hint(nodes.get(owner_id(volume)), owner_id(volume))
    command = f"swarmpy volume failover {volume.spec.name}"
    if not unused_s:
        return Obstacle(
            f"the engine of node {source} does not respond, but its containers may still run",
            f"{start}; or have them killed and lose their last writes: {command}",
        )
    age_s = (now_ms - volume.standby.snapshot.taken_at_ms) / 1000
    if not 0 <= age_s < unused_s:
        return Obstacle(
            f"the engine of node {source} does not respond, and its last writes are not copied yet",
            f"{start}; or lose those writes: {command}",
        )
    return None


def stop_obstacle(volume: Volume, nodes: Mapping[str, Node]) -> Obstacle:
    """Return why there is no automatic failover after a deliberate stop."""
    source = node_name(nodes.get(owner_id(volume)), owner_id(volume))
    who = f"node {source}" if volume.standby.lease.released else f"node {source} or its standby"
    taken_at_ms = volume.standby.snapshot.taken_at_ms
    copy = f"the last copy ({format_utc_time(taken_at_ms)})" if taken_at_ms else "the last copy"
    remedy = f"start {source}; if it is permanently lost"
    if (node := nodes.get(owner_id(volume))) and is_ready(node):
        remedy = f"{source} has lost the address of its lease, so set failover: manual, or run"
    return Obstacle(
        f"{who} was stopped on purpose; a manual failover would lose the writes since {copy}",
        f"{remedy}: swarmpy volume failover {volume.spec.name}",
    )


def failover_obstacle(
    volume: Volume, silence: Silence, nodes: Mapping[str, Node], now_ms: int
) -> Obstacle | None:
    """Return why a volume whose source is overdue does not fail over automatically."""
    status, report = volume.standby, silence.standby
    source, standby = (node_name(nodes.get(key), key) for key in (owner_id(volume), status.node_id))
    command = f"swarmpy volume failover {volume.spec.name}"
    if not is_fenced(volume):
        return Obstacle(
            f"node {source} became unreachable before it had confirmed its fence",
            f"start {source}, or fail over and lose the writes since the last copy: {command}",
        )
    if report is None:
        return Obstacle(
            f"node {source} is unreachable, and so is the standby node {standby}",
            "start one of them",
        )
    if report.suspended:
        return stop_obstacle(volume, nodes)
    if report.silent_s < status.lease.terms.failover_after_s:
        return Obstacle(
            f"node {source} does not reach the leader, but may still hold a lease from {standby}",
            f"repair the connection of {source}; or stop its tasks, fail over and lose the writes "
            f"since the last copy: {command}",
        )
    silent_since_ms = now_ms - min(silence.leader_s, report.silent_s) * 1000
    limit_s = max_age_s(volume.spec.standby)
    if status.snapshot.id and silent_since_ms - status.snapshot.taken_at_ms > limit_s * 1000:
        return Obstacle(
            f"node {source} is unreachable, and the copy on {standby} from "
            f"{format_utc_time(status.snapshot.taken_at_ms)} is older than max_age ({limit_s:g} s)",
            f"start {source}, or lose the later writes: {command}",
        )
    return None
