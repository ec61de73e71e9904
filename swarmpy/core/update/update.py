"""A snapshot of one service's update: its status, configuration and progress."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from swarmpy.core.model.node import is_closed_for_reboot, is_down
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    is_exempt_from_updates,
    is_stalled,
    is_stateful,
    rules_of,
)
from swarmpy.core.model.slots import Slot, slot_key
from swarmpy.core.model.task import is_working, readiness_since_ms
from swarmpy.core.storage.changed_data import has_untouched_data
from swarmpy.core.storage.model import data_keys
from swarmpy.core.update.progress import (
    DEFAULT_MONITOR_MS,
    ProgressCriteria,
    UpdateProgress,
    UpdateStage,
    progress_of,
)
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Node,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_PAUSE,
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_ROLLBACK,
    UPDATE_ORDER_START_FIRST,
    UpdateConfig,
)

DEFAULT_PROGRESS_DEADLINE_S = 600.0
"""How long a new task may take to reach RUNNING.

A longer deadline allows large images on slow links, but detects unschedulable tasks later.
"""


@dataclass(frozen=True, slots=True)
class Update:
    """The state of a service's update at one point in time."""

    service: Service
    status: RolloutStatus
    """The stored status, or a new one if the update starts now."""
    config: UpdateConfig
    progress: UpdateProgress
    outdated: tuple[Slot, ...]
    now_ms: int
    may_roll_back: bool = False
    """Whether its failure action is a rollback, and no new task can have changed the data."""

    @property
    def ordered_slots(self) -> list[Slot]:
        """The slots to update, in order: unavailable ones first, or highest first if stateful."""
        if is_stateful(self.service):
            return sorted(self.outdated, key=lambda slot: -slot.number)
        return sorted(self.outdated, key=lambda slot: slot.is_available)

    @property
    def is_active(self) -> bool:
        """Whether there is an update to start or continue.

        A pause after a failure lasts for that spec version. A pause by a user lasts until resumed.
        """
        is_paused = self.status.state == ROLLOUT_STATE_PAUSED and not is_stalled(self.status)
        if self.service.paused or is_paused:
            return False
        return bool(self.outdated) or self.service.rollout.state not in SETTLED_ROLLOUT_STATES

    @property
    def has_failed(self) -> bool:
        """Whether more slots have failed than the configuration tolerates."""
        failed = len(self.progress.at(UpdateStage.FAILED))
        allowed = self.config.max_failure_ratio * len(self.progress.slots)
        return failed > allowed and self.config.failure_action != FAILURE_ACTION_CONTINUE

    @property
    def is_waiting(self) -> bool:
        """Whether a new task has yet to become stable."""
        may_recover = waits_for_pods(self.service, self.config) and self.has_failed
        return may_recover or bool(self.progress.at(UpdateStage.IN_PROGRESS))

    @property
    def is_finished(self) -> bool:
        return not self.outdated and not self.is_waiting

    @property
    def next_batch_ms(self) -> int | None:
        """When the next batch may start, or None if a batch is in progress or none is left."""
        if not self.outdated:
            return None
        if self.is_waiting:
            return 0 if self._may_overlap() else None
        stable_at_ms = self.progress.stable_at_ms
        return stable_at_ms + int(self.config.delay_s * 1000) if stable_at_ms else 0

    def _may_overlap(self) -> bool:
        """Return whether a stop-first batch may start while earlier, ready tasks are monitored.

        The wait keeps a version that crashes from taking further slots. Without data of its own, a
        task differs from another one of its version mainly in its node. So the wait is unnecessary
        once the version has outlasted the whole default period on that node, provided that most
        slots would still serve if all monitored tasks crashed.
        """
        config, spec, slots = self.config, self.service.spec.task, self.progress.slots
        is_paced = config.monitor_s or config.delay_s or config.order == UPDATE_ORDER_START_FIRST
        has_data = is_stateful(self.service) or data_keys(spec)
        if is_paced or has_data or follows_kubernetes_rules(spec):
            return False
        if self.progress.at(UpdateStage.FAILED):
            return False
        done, monitored = (
            [slot.holders[-1] for slot in self.progress.at(stage)]
            for stage in (UpdateStage.DONE, UpdateStage.IN_PROGRESS)
        )
        since_ms = self.now_ms - DEFAULT_MONITOR_MS
        proven = {x.node_id for x in done if is_working(x) and readiness_since_ms(x) <= since_ms}
        serving = sum(one.slot.is_available for one in slots) - len(monitored) - batch_size(config)
        if 2 * serving <= len(slots):
            return False
        return all(
            is_working(task) and task.node_id in proven and not task.status.has_anonymous_volumes
            for task in monitored
        )


def current_update(
    service: Service,
    tasks: Collection[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    calm_since_ms: float = 0,
) -> Update:
    """Return the current state of the service's update. `tasks` are all its tasks."""
    status = _status(service, now_ms)
    config = _config(service, status)
    monitor_ms = int(config.monitor_s * 1000)
    resumed_ms = status.resumed_at_ms
    started_ms = max(status.started_at_ms, resumed_ms)
    criteria = ProgressCriteria(
        service,
        monitor_ms,
        deadline_ms(config),
        started_ms,
        resumed_ms,
        now_ms,
        nodes,
        calm_since_ms,
        may_recover=waits_for_pods(service, config),
        is_stalled=is_stalled(status),
        has_explicit_deadline=bool(config.progress_deadline_s),
    )
    progress = progress_of((task for task in tasks if not _is_on_down_node(task, nodes)), criteria)
    outdated = tuple(
        slot
        for slot in progress.at(UpdateStage.OUTDATED)
        if not _is_paused(slot, nodes) and not is_exempt_from_updates(service, slot.number)
    )
    may_roll_back = config.failure_action == FAILURE_ACTION_ROLLBACK and (
        not rules_of(service.spec).reverts_failures or has_untouched_data(service, tasks, nodes)
    )
    return Update(service, status, config, progress, outdated, now_ms, may_roll_back)


def waits_for_pods(service: Service, config: UpdateConfig) -> bool:
    """Return whether failing tasks only stall an update. Native settings take precedence."""
    is_native = config.failure_action or config.max_failure_ratio or config.HasField("canary")
    return rules_of(service.spec).is_kubernetes and not is_native


def stops_at_crashes(service: Service) -> bool:
    """Return whether an update is in progress that must not spread a version which crashes late.

    It starts no batch until the crashed tasks have recovered, and fails if one keeps crashing.
    """
    config = service.spec.update
    is_tolerant = config.max_failure_ratio or config.failure_action == FAILURE_ACTION_CONTINUE
    return service.rollout.state == ROLLOUT_STATE_UPDATING and not is_tolerant


def batch_size(config: UpdateConfig) -> int:
    """Return how many slots are updated at a time."""
    return config.parallelism or 1


def deadline_ms(config: UpdateConfig) -> int:
    """Return how long a new task may take to reach RUNNING."""
    return int((config.progress_deadline_s or DEFAULT_PROGRESS_DEADLINE_S) * 1000)


def _status(service: Service, now_ms: int) -> RolloutStatus:
    """Return the stored status if it is unfinished and for this version, or else a new one."""
    stored = service.rollout
    if stored.spec_version == service.spec_version and stored.state not in SETTLED_ROLLOUT_STATES:
        return stored
    return RolloutStatus(
        state=ROLLOUT_STATE_UPDATING, started_at_ms=now_ms, spec_version=service.spec_version
    )


def _config(service: Service, status: RolloutStatus) -> UpdateConfig:
    is_rollback = status.state == ROLLOUT_STATE_ROLLING_BACK
    if not service.spec.HasField("rollback" if is_rollback else "update"):
        return UpdateConfig()
    return service.spec.rollback if is_rollback else service.spec.update


def _is_on_down_node(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Return whether this is a global task on a down node. It is updated when the node returns."""
    _, node_id = slot_key(task)
    return is_down(nodes.get(node_id))


def _is_paused(slot: Slot, nodes: Mapping[str, Node]) -> bool:
    """Return whether this is a global slot on a paused node, whose task is left unchanged."""
    node = nodes.get(slot.node_id)
    return node is not None and (
        node.spec.availability == AVAILABILITY_PAUSE or is_closed_for_reboot(node)
    )
