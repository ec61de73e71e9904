"""Changes the labels and annotations of running pods, without replacing them.

A workload's pod is changed with UpdateTask. A stored Pod's task follows the metadata of its object.
"""

from typing import Final

from swarmpy.core.model.events import task_name
from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import (
    POD_UID_ANNOTATION,
    Object,
    object_of,
)
from swarmpy.core.model.kubernetes.pod_identity import SELECTED_LABELS
from swarmpy.core.model.labels import (
    changes_between,
    labels_of,
    selector_from,
    selects,
    task_labels,
)
from swarmpy.core.model.references import file_references
from swarmpy.core.model.service import NO_STACK, has_orphaned_pods, is_bare, kind_of
from swarmpy.core.network.balancer import has_labels, weight_of
from swarmpy.errors import InvalidInput, StateConflict
from swarmpy.manager.api.lookup import find_task
from swarmpy.manager.auth.rbac import permission_for
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.kubernetes.derived import Part, native_rows, owned_parts, owners_of
from swarmpy.manager.kubernetes.permissions import caller_rights
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import UpdateTaskRequest
from swarmpy.pb.objects_pb2 import KubernetesObject, PodMetadata, Service, Task
from swarmpy.pb.specs_pb2 import LabelSelector, TaskSpec
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

METADATA_MAX_BYTES: Final = 256 * 1024
"""For the changes to one task. Kubernetes has the same limit for an object's annotations."""


class TaskMetadata:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def update_task(self, request: UpdateTaskRequest) -> Task:
        """Replace a task's `metadata`. Raises as the SDK method documents."""

        def decide(tx: Transaction) -> Task:
            old = find_task(tx.view, request.task)
            _require_update(tx.view, old)
            _check_request(request, old)
            with tx.tasks.edit(old.id) as task:
                task.ClearField("metadata")
                if request.metadata.labels.ByteSize() or request.metadata.annotations.ByteSize():
                    task.metadata.CopyFrom(request.metadata)
                service = tx.view.services.get(task.service_id)
                _check_owner(tx.view, service, old, task)
                _require_balancers(tx.view, service, old, task)
                return task

        if request.dry_run:
            return await self._ctx.dry_run(decide)
        task = await self._ctx.write(decide)
        stored = self._ctx.store.view.tasks.find(task.id)
        return stored if stored is not None and stored.metadata == task.metadata else task


def _require_update(view: View, task: Task) -> None:
    if (rights := caller_rights(view)) is None:
        return
    question = permission_for(view, "update", "pods", task)
    question.name = task.pod.name or question.name
    if not rights.allows(question):
        question.verb = "patch"
    rights.require([question])


def _check_request(request: UpdateTaskRequest, task: Task) -> None:
    if request.version not in {0, task.version}:
        raise StateConflict(
            f"task {task_name(task)} has been modified",
            remedy="apply your changes to the latest version and try again",
        )
    if (size := request.metadata.ByteSize()) > METADATA_MAX_BYTES:
        raise InvalidInput(
            f"the labels and annotations of task {task_name(task)} have {size} bytes, expected at "
            f"most {METADATA_MAX_BYTES}",
            remedy="keep large values in a ConfigMap",
        )


def _check_owner(view: View, service: Service, old: Task, new: Task) -> None:
    """In Kubernetes, a pod that leaves its workload's selector is released and replaced."""
    name = new.pod.name or task_name(new)
    if POD_UID_ANNOTATION in service.spec.annotations:
        raise InvalidInput(f"{name} is a Kubernetes Pod", remedy="use kubectl label or annotate")
    if is_bare(service) or has_orphaned_pods(service):
        return
    selector, before, after = _selector(view, service, old), task_labels(old), task_labels(new)
    if selects(selector, before) and not selects(selector, after):
        keys = {*selector.labels, *(requirement.key for requirement in selector.requirements)}
        changed = ", ".join(sorted(key for key in keys if before.get(key) != after.get(key)))
        raise InvalidInput(
            f"pod {name} cannot leave its {kind_of(service)}, which selects it by the label "
            f"{changed}",
            remedy="to take it out of a Service, change a label that only the Service selects by",
        )


def _selector(view: View, service: Service, task: Task) -> LabelSelector:
    """Return the selector of a task's controller. By default it has all labels of the template."""
    selector = LabelSelector(labels=labels_of(task.spec))
    for row in owners_of(view, Part("service", service.spec.name)):
        if not row.tombstone:
            written = section_at(object_of(row), ("spec", "selector"))
            is_plain = row.kind == "ReplicationController"
            selector = LabelSelector(labels=written) if is_plain else selector_from(written)
    for key in SELECTED_LABELS & task.pod.labels.keys():
        selector.labels[key] = task.pod.labels[key]
    return selector


def _require_balancers(view: View, service: Service, old: Task, new: Task) -> None:
    """A cluster-wide load balancer selects in all namespaces, so joining it needs permission."""
    if (rights := caller_rights(view)) is None or not service.stack_id:
        return
    rights.require(
        AccessQuestion(verb="update", resource="services", namespace=NO_STACK, name=spec.name)
        for spec in (row.spec for row in view.load_balancers.by("stack_id", ""))
        if has_labels(spec, new)
        and not (has_labels(spec, old) and weight_of(spec, old) == weight_of(spec, new))
    )


def relabel_stored_pod(tx: Transaction, row: KubernetesObject) -> None:
    """Give the current and future tasks of a stored Pod its current labels and annotations."""
    metadata = object_of(row)["metadata"]
    for stored in native_rows(tx.view, owned_parts(row)[0]):
        spec = (tx.services.find(stored.id) or stored).spec.task
        wanted = _changes_to(spec, metadata)
        known = stored.pod_metadata
        if (wanted.labels, wanted.annotations) == (known.labels, known.annotations):
            continue
        _require_balancers(
            tx.view,
            stored,
            Task(spec=spec, metadata=stored.pod_metadata),
            Task(spec=spec, metadata=wanted),
        )
        with tx.services.edit(stored.id) as service:
            service.pod_metadata.CopyFrom(wanted)
        for old in tx.view.tasks.by("service_id", stored.id):
            with tx.tasks.edit(old.id) as task:
                task.metadata.CopyFrom(_changes_to(task.spec, metadata))


def _changes_to(spec: TaskSpec, metadata: Object) -> PodMetadata:
    """Return how a stored Pod's metadata differs from that in a spec.

    A node needs the annotations only for downward API files.
    """
    labels, annotations = (metadata.get(field) or {} for field in ("labels", "annotations"))
    changes = PodMetadata(labels=changes_between(spec.labels, labels))
    if any(one.follows_pod for one in file_references(spec)):
        changes.annotations.CopyFrom(changes_between(spec.containers[0].labels, annotations))
    return changes
