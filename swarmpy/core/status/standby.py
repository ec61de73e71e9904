"""The problems of a volume's standby copy, its pools and its automatic failover."""

from collections.abc import Iterator, Mapping
from typing import Final

from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.events import format_utc_time, node_name, start_hint
from swarmpy.core.model.node import is_down
from swarmpy.core.model.standby import fails_over_automatically, interval_s
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.standby_pb2 import DivergedCopy, PoolUsage

LATE_ROUNDS: Final = 3
ROUND_GRACE_MS: Final = 60_000
"""A copy is stale once it is older than `LATE_ROUNDS` intervals and this time."""
FIRST_COPY_GRACE_MS: Final = 120_000
LOW_SPACE_RATIO: Final = 0.2
CRITICAL_SPACE_RATIO: Final = 0.05


def standby_problems(volume: Volume, nodes: Mapping[str, Node], now_ms: int) -> Iterator[Problem]:
    status = volume.standby
    for copy in (copy for copy in status.diverged if not copy.obsolete):
        yield _diverged_problem(volume, copy, nodes.get(copy.node_id))
    if not volume.node_ids:
        return
    yield from _copy_problems(volume, nodes, now_ms)
    if not volume.spec.HasField("standby"):
        return
    if fails_over_automatically(volume) and status.lease.error:
        yield Problem(
            SEVERITY_WARNING, "FailoverUnavailable", status.lease.error, status.lease.remedy
        )
    if status.exceeds_quota:
        cause = f"with the pools from its StorageClass, quota {status.pool_quota} is exceeded"
        remedy = 'raise its requests.storage, or give the claim swarmpy.io/standby: "false"'
        yield Problem(SEVERITY_WARNING, "PoolOverQuota", cause, remedy)
    pools = ((volume.node_ids[0], status.source_pool), (status.node_id, status.standby_pool))
    ratio, node_id, pool = min(
        ((_free_ratio(pool), node_id, pool) for node_id, pool in pools), key=lambda item: item[0]
    )
    if ratio < LOW_SPACE_RATIO:
        severity = SEVERITY_CRITICAL if ratio < CRITICAL_SPACE_RATIO else SEVERITY_WARNING
        cause = (
            f"its pool on {node_name(nodes.get(node_id), node_id)} has "
            f"{pool.free_bytes >> 20} of {pool.total_bytes >> 20} MiB free"
        )
        is_fixed = volume.spec.standby.pool_bytes and pool.host_free_bytes
        remedy = "increase standby.pool_size"
        if not is_fixed:
            host = node_name(nodes.get(node_id), node_id)
            remedy = f"free disk space on that host; see swarmpy volume ls --size --node {host}"
        is_limited = 0 < status.pool_limit_bytes <= pool.file_bytes + pool.room_bytes
        if is_limited and not is_fixed:
            cause += f", and requests.storage of quota {status.pool_quota} limits its growth"
            remedy = "delete data or other volumes, or have a cluster administrator raise the quota"
        yield Problem(severity, "PoolFull", cause, remedy)


def _diverged_problem(volume: Volume, copy: DivergedCopy, node: Node | None) -> Problem:
    name = volume.spec.name
    where = f"{copy.hostname}:{copy.path}" if copy.path else copy.hostname
    cause = (
        f"it failed over at {format_utc_time(copy.failed_over_at_ms)}; if its containers still ran "
        f"after {format_utc_time(copy.snapshot_at_ms)}, their later writes are only in the "
        f"diverged copy on {where}"
    )
    remedy = (
        "recover any writes that you need from it on that host; then delete it with the rest: "
        f"swarmpy volume prune-diverged {name}"
    )
    if is_down(node):
        remedy = f"{start_hint(node, copy.node_id)}; {remedy}"
    if volume.backup.snapshot_at_ms > copy.snapshot_at_ms:
        remedy += f"; a backup may have some of them too: swarmpy volume snapshots {name}"
    return Problem(SEVERITY_WARNING, "DivergedCopy", cause, remedy)


def _copy_problems(volume: Volume, nodes: Mapping[str, Node], now_ms: int) -> Iterator[Problem]:
    """A failed conversion has an error too, also if the volume is to lose its standby."""
    status = volume.standby
    remedy = status.remedy or f"swarmpy events {volume.spec.name}"
    detail = f": {status.error}" if status.error else ""
    if not volume.spec.HasField("standby"):
        if status.error:
            yield Problem(SEVERITY_WARNING, "StandbyMissing", status.error, remedy)
    elif not status.HasField("snapshot"):
        if status.error or 0 < status.since_ms <= now_ms - FIRST_COPY_GRACE_MS:
            cause = f"it has no standby copy{detail or ' yet; the first one is still being sent'}"
            yield Problem(SEVERITY_WARNING, "StandbyMissing", cause, remedy)
    elif status.error or _is_stale(volume, now_ms):
        cause = (
            f"its standby copy on {node_name(nodes.get(status.node_id), status.node_id)} is from "
            f"{format_utc_time(status.snapshot.taken_at_ms)}{detail}"
        )
        yield Problem(SEVERITY_WARNING, "StandbyStale", cause, remedy)


def _is_stale(volume: Volume, now_ms: int) -> bool:
    limit_ms = LATE_ROUNDS * interval_s(volume.spec.standby) * 1000 + ROUND_GRACE_MS
    taken_at_ms = volume.standby.snapshot.taken_at_ms
    return now_ms - taken_at_ms > limit_ms or is_in_future(taken_at_ms, now_ms)


def _free_ratio(pool: PoolUsage) -> float:
    """Return the share that is free, counting the room into which the pool can grow."""
    room = (pool.room_bytes or pool.host_free_bytes) if pool.can_grow else 0  # 0.3 stored no room
    return (pool.free_bytes + room) / (pool.total_bytes + room) if pool.total_bytes else 1.0
