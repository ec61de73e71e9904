"""Pulls the images of a new version before an update stops any task.

    rollout   select the nodes ─────────────── stop the old task, create the new one
    leader                     have them pull │

The pull is stored in `RolloutStatus.image_pull`, so a new leader repeats it. It needs no task, so
it works where the new task cannot be placed beside the old one: with a host port, or reservations
that fill the node. If it fails, the update fails while all old tasks are still running.

The nodes are those of the old tasks, and those that the scheduler would choose for the new ones.
The new tasks prefer them (`Task.image_node_ids`). Each is also asked for the new version's bind
sources and devices, and is not preferred if it lacks one. A node refuses an image that drops the
VOLUME of files that it has (`Task.required_volumes`).
"""

from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.container.devices import parse_device
from swarmpy.core.container.docker_socket import is_engine_socket
from swarmpy.core.model.actions import AssignTask
from swarmpy.core.model.binds import bind_mounts
from swarmpy.core.model.events import format_ms_as_seconds
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import is_stateful, rules_of
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import fails_check, has_node, is_live, is_ready
from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import VolumeLookup
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.filters.base import TaskRequirements
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.place import FeasibilityCache, place
from swarmpy.core.update.fit import pending_task
from swarmpy.core.update.update import Update, deadline_ms
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_ROLLING_BACK, ImagePull, Node, Service, Task
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
)

type NodeSelector = Callable[[Service, Sequence[Slot]], list[str]]
"""Returns the ids of the nodes that must pull the images before these slots are updated."""


def required_pull(update: Update, select_nodes: NodeSelector) -> ImagePull | None:
    """Return the stored or new pull that must precede the stop of a task, or None.

    A Kubernetes workload has none, because its clients expect a pod in ImagePullBackOff.
    """
    started = [slot for slot in update.outdated if any(map(_has_started, slot.holders))]
    if update.status.state == ROLLOUT_STATE_ROLLING_BACK:
        started = [slot for slot in started if not all(map(_is_out_of_service, slot.holders))]
    if not started or not rules_of(update.service.spec).pulls_first:
        return None
    stored = update.status.image_pull
    if update.status.HasField("image_pull") and not any(slot.node_id for slot in started):
        return stored
    node_ids = select_nodes(update.service, started)
    if set(node_ids) <= set(stored.node_ids):  # a node of a global service may have returned
        return stored if stored.node_ids else None
    return ImagePull(node_ids=node_ids, started_at_ms=update.now_ms)


def required_paths(service: Service) -> dict[str, str]:
    """Return the paths that a node must have to start a task, each with its name in messages."""
    spec = service.spec.task
    sources = (one.source for one in bind_mounts(spec) if not (one.create or one.sub_path))
    devices = (parse_device(text).path for one in all_containers(spec) for text in one.devices)
    found = {path: f"device {path}" for path in devices if path.startswith("/")}
    found |= {path: f"bind mount source {path}" for path in sources if not is_engine_socket(path)}
    return {path: name for path, name in found.items() if not is_template(path)}


def pull_deadline_ms(update: Update, pull: ImagePull) -> int:
    return pull.started_at_ms + deadline_ms(update.config)


def pull_failure(update: Update, pull: ImagePull) -> str:
    """Return why the pull fails the update, or "".

    The failure settings can tolerate some nodes without the image, but never all of them.
    """
    config, total = update.config, len(pull.node_ids)
    lacking = pull.missing_paths
    has_fixed_nodes = any(slot.node_id for slot in update.outdated) or is_stateful(update.service)
    if lacking and len({*lacking, *pull.errors}) == total:
        return lacking[min(lacking)]
    failed_nodes = set(pull.errors)
    if has_fixed_nodes:
        failed_nodes.update(lacking)
    is_tolerant = config.failure_action == FAILURE_ACTION_CONTINUE
    is_within_ratio = len(failed_nodes) <= config.max_failure_ratio * total
    is_tolerated = len(failed_nodes) < total and (is_tolerant or is_within_ratio)
    if not is_tolerated and not pull.errors:
        return lacking[min(lacking)]
    if not is_tolerated:
        return f"the new image cannot be used on {pull.errors[min(pull.errors)]}"
    if not pull.complete and pull_deadline_ms(update, pull) <= update.now_ms:
        return f"the new image was not pulled within {format_ms_as_seconds(deadline_ms(config))}"
    return ""


def nodes_to_pull(
    service: Service,
    slots: Sequence[Slot],
    nodes: Iterable[Node],
    all_tasks: Iterable[Task],
    context: SchedulingContext,
    find_volume: VolumeLookup,
) -> list[str]:
    """Return the sorted ids of the nodes on which the new tasks of these slots may run."""
    by_id = {node.id: _as_connected(node) for node in nodes}
    if not by_id or slots[0].node_id:
        return sorted(by_id.keys() & {slot.node_id for slot in slots})
    new = [pending_task(service, slot, find_volume) for slot in slots]
    old = {task.id: task for slot in slots for task in slot.holders if has_node(task)}
    empty = build_node_infos(by_id.values(), (), 0)
    feasible = FeasibilityCache(empty.values()).feasible_nodes(TaskRequirements.of(new[0]))
    selected = {task.node_id for task in new if task.bound_by}
    if unbound := [task for task in new if not task.bound_by]:
        selected |= feasible.intersection(task.node_id for task in old.values())
        if not feasible <= selected:
            others = (as_stopping(task) if task.id in old else task for task in all_tasks)
            infos = build_node_infos(by_id.values(), filter(is_live, others), 0)
            placements = place(unbound, infos, context)
            selected.update(one.node_id for one in placements if isinstance(one, AssignTask))
    return sorted(
        key for key in selected & by_id.keys() if by_id[key].status.state == NODE_STATE_READY
    )


def _has_started(task: Task) -> bool:
    return is_live(task) and task.status.state >= TASK_STATE_STARTING


def _is_out_of_service(task: Task) -> bool:
    """Keeping such a task during a pull would only prolong the outage."""
    return fails_check(task) and not is_ready(task)


def as_stopping(task: Task) -> Task:
    stopping = Task()
    stopping.CopyFrom(task)
    stopping.desired_state = TASK_STATE_SHUTDOWN
    return stopping


def _as_connected(node: Node) -> Node:
    """Count a node as ready that has not yet contacted a new leader."""
    if node.status.state != NODE_STATE_UNKNOWN:
        return node
    connected = Node()
    connected.CopyFrom(node)
    connected.status.state = NODE_STATE_READY
    return connected
