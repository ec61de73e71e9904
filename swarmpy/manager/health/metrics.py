"""Converts a snapshot to Prometheus metrics. docs/operations/monitoring.md lists them."""

from collections.abc import Iterator, Sequence

from prometheus_client.core import CounterMetricFamily, Metric

from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.service import is_job, recorded_job_status
from swarmpy.core.model.slots import SlotKey, slot_key
from swarmpy.core.model.task import restart_count
from swarmpy.core.status.cron_job import cron_job_status
from swarmpy.core.status.replicas import Replicas
from swarmpy.interfaces import Consensus
from swarmpy.manager.auth.rbac import namespace_of
from swarmpy.manager.health.certificates import certificate_states
from swarmpy.manager.health.snapshot import Snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.manager.queries.service_status import service_statuses
from swarmpy.observe.metrics import gauge
from swarmpy.pb.monitoring_pb2 import Health, Severity
from swarmpy.pb.objects_pb2 import JobState, RolloutState
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN, Availability, NodeRole, NodeState
from swarmpy.store.view import View

SERVICE = ("namespace", "service")
NODE = ("node", "node_id")


class RestartCounter:
    """Accumulates each service's restarts from one scrape to the next.

    The state has a count per slot, which an update or a scale-down discards. Prometheus would
    read a drop in the sum of these counts as a counter reset, followed by many restarts.
    """

    def __init__(self) -> None:
        self._slots: dict[str, dict[SlotKey, int]] = {}
        self._totals: dict[str, int] = {}

    def update(self, services: Sequence[Replicas]) -> dict[str, int]:
        """Return the totals by service id. Services that are not listed are forgotten."""
        slots, totals = {}, {}
        for state in services:
            service_id, counts = state.service.id, dict[SlotKey, int]()
            for task in state.tasks:
                key = slot_key(task)
                counts[key] = max(counts.get(key, 0), restart_count(task))
            total, earlier = self._totals.get(service_id, 0), self._slots.get(service_id, {})
            for key, count in counts.items():
                before = earlier.get(key, 0)
                total += count - before if count >= before else count
            slots[service_id], totals[service_id] = counts, total
        self._slots, self._totals = slots, totals
        return totals


def raft_metrics(consensus: Consensus, applied_index: int) -> list[Metric]:
    """Return one manager's view of Raft. It needs no leader, so it shows a loss of quorum."""
    leadership, members = consensus.leadership, consensus.members().keys()
    reachable = len((consensus.reachable() | {consensus.node_id}) & members)
    values = {
        "is_leader": ("1 if this manager is the leader.", leadership.is_self),
        "has_leader": ("1 if this manager knows a leader.", leadership.leader_id is not None),
        "has_quorum": ("1 if this manager reaches a majority.", reachable > len(members) // 2),
        "members": ("Managers in the Raft cluster.", len(members)),
        "members_reachable": ("Managers that this one reaches, including itself.", reachable),
        "term": ("The current term. It increases with each election.", leadership.term),
        "applied_index": ("Index of the last log entry applied to the store.", applied_index),
    }
    return [
        gauge(f"raft_{name}", text, (), [((), value)]) for name, (text, value) in values.items()
    ]


def cluster_metrics(snapshot: Snapshot, restarts: RestartCounter) -> Iterator[Metric]:
    """Yield the metrics of the whole swarm. Only the leader exports them."""
    view, services = snapshot.view, service_statuses(snapshot.view, snapshot.now_ms)
    yield from _node_metrics(view)
    yield from _service_metrics(view, [status.replicas for status in services], restarts)
    yield from _cron_job_metrics(view, snapshot.now_ms)
    yield from _volume_metrics(view)
    yield gauge(
        "certificate_expiry_timestamp_seconds",
        "When the cluster CA or a route's certificate expires.",
        ("source", "name"),
        (((one.source, one.name), one.expires_at_ms / 1000) for one in certificate_states(view)),
    )
    yield from _health_metrics(health_of(snapshot, services=services))


def _node_metrics(view: View) -> Iterator[Metric]:
    nodes = [((node_name(node, node.id), node.id), node) for node in view.nodes]
    yield gauge(
        "node_info",
        "Always 1; the labels describe a node.",
        (*NODE, "role", "state", "availability", "version"),
        (
            (
                (
                    *labels,
                    enum_value_name(NodeRole.DESCRIPTOR, node.role),
                    enum_value_name(NodeState.DESCRIPTOR, node.status.state),
                    enum_value_name(
                        Availability.DESCRIPTOR,
                        AVAILABILITY_DRAIN if node.in_maintenance else node.spec.availability,
                    ),
                    node.description.swarmpy_version,
                ),
                1,
            )
            for labels, node in nodes
        ),
    )
    yield gauge(
        "node_ready",
        "1 if the node has a session with the leader.",
        NODE,
        ((labels, is_ready(node)) for labels, node in nodes),
    )
    yield gauge(
        "node_disk_pressure",
        "1 if the node gets no new tasks because its disk is nearly full.",
        NODE,
        ((labels, bool(node.status.disk_pressure)) for labels, node in nodes),
    )
    yield gauge(
        "node_memory_pressure",
        "1 if the node's host has almost no memory available.",
        NODE,
        ((labels, bool(node.status.memory_pressure)) for labels, node in nodes),
    )


def _service_metrics(
    view: View, states: Sequence[Replicas], restarts: RestartCounter
) -> Iterator[Metric]:
    """The runs of cron jobs are left out, because each would add new time series."""
    labelled = [
        ((namespace_of(view, state.service), state.service.spec.name), state)
        for state in states
        if not state.service.cron_job_id
    ]
    services = [(labels, state) for labels, state in labelled if not is_job(state.service)]
    yield gauge(
        "service_replicas_desired",
        "Replicas that should be running.",
        SERVICE,
        ((labels, state.desired) for labels, state in services),
    )
    yield gauge(
        "service_replicas_ready",
        "Replicas that are ready, on nodes that are not down.",
        SERVICE,
        ((labels, state.ready) for labels, state in services),
    )
    yield gauge(
        "service_tasks_pending",
        "Tasks of a service or job that cannot be scheduled.",
        SERVICE,
        ((labels, len(state.pending)) for labels, state in labelled),
    )
    yield gauge(
        "service_rollout_state",
        "Always 1; the label is the state of the latest update.",
        (*SERVICE, "state"),
        (
            ((*labels, enum_value_name(RolloutState.DESCRIPTOR, state.service.rollout.state)), 1)
            for labels, state in services
        ),
    )
    yield gauge(
        "job_state",
        "Always 1; the label is the state of the job's current run.",
        (*SERVICE, "state"),
        (
            ((*labels, enum_value_name(JobState.DESCRIPTOR, status.state)), 1)
            for labels, state in labelled
            if is_job(state.service)
            for status in [recorded_job_status(state.service)]
        ),
    )
    totals = restarts.update([state for _, state in services])
    counter = CounterMetricFamily(
        "swarmpy_service_restarts", "Restarts of a service's tasks and containers.", labels=SERVICE
    )
    for labels, state in services:
        counter.add_metric(labels, totals[state.service.id])
    yield counter


def _cron_job_metrics(view: View, now_ms: int) -> Iterator[Metric]:
    names = ("namespace", "cron_job")
    rows = [
        (
            (namespace_of(view, row), row.spec.name),
            row,
            cron_job_status(row, view.services.by("cron_job_id", row.id), now_ms),
        )
        for row in view.cron_jobs
        if not row.removing
    ]
    yield gauge(
        "cron_job_suspended",
        "1 if the cron job is suspended.",
        names,
        ((labels, row.spec.suspend) for labels, row, _ in rows),
    )
    yield gauge(
        "cron_job_active_runs",
        "Runs that have not finished.",
        names,
        ((labels, results.active) for labels, _, results in rows),
    )
    yield gauge(
        "cron_job_last_run_failed",
        "1 if the latest finished run failed.",
        names,
        ((labels, results.failed is not None) for labels, _, results in rows),
    )
    yield gauge(
        "cron_job_last_schedule_timestamp_seconds",
        "The scheduled time of the latest scheduled run.",
        names,
        (
            (labels, row.last_scheduled_at_ms / 1000)
            for labels, row, _ in rows
            if row.last_scheduled_at_ms
        ),
    )
    yield gauge(
        "cron_job_last_success_timestamp_seconds",
        "When the latest successful run ended.",
        names,
        (
            (labels, results.last_success.job.ended_at_ms / 1000)
            for labels, _, results in rows
            if results.last_success is not None
        ),
    )


def _volume_metrics(view: View) -> Iterator[Metric]:
    names = ("namespace", "volume")
    rows = [
        ((namespace_of(view, row), row.spec.name), row)
        for row in view.volumes
        if (row.HasField("backup") or row.HasField("standby")) and not row.removing
    ]
    yield gauge(
        "volume_backup_timestamp_seconds",
        "The time of the data in the volume's last good backup.",
        names,
        ((key, row.backup.snapshot_at_ms / 1000) for key, row in rows if row.backup.snapshot_at_ms),
    )
    yield gauge(
        "volume_standby_timestamp_seconds",
        "The time of the data in the volume's standby copy.",
        names,
        (
            (key, row.standby.snapshot.taken_at_ms / 1000)
            for key, row in rows
            if row.standby.HasField("snapshot")
        ),
    )
    yield gauge(
        "volume_pool_free_bytes",
        "Free space in the btrfs pool of the volume's source or standby.",
        (*names, "copy"),
        (
            ((*key, copy), pool.free_bytes)
            for key, row in rows
            for copy in ("source", "standby")
            if (pool := getattr(row.standby, f"{copy}_pool")).total_bytes
        ),
    )


def _health_metrics(health: Health) -> Iterator[Metric]:
    problems = dict.fromkeys(  # two nodes may have the same hostname
        (
            enum_value_name(Severity.DESCRIPTOR, item.severity),
            item.reason,
            item.kind,
            item.namespace,
            item.name,
        )
        for item in health.problems
    )
    yield gauge(
        "health_problem",
        "Always 1; one series for each problem of the health summary.",
        ("severity", "reason", "kind", "namespace", "name"),
        ((labels, 1) for labels in problems),
    )
    yield gauge(
        "health_problems",
        "Problems in the health summary.",
        ("severity",),
        [(("critical",), health.totals.critical), (("warning",), health.totals.warnings)],
    )
