"""The lookups that encoders share: names, namespaces, pod templates and pod owners."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from typing import Any, TypeAlias

from swarmpy.client.picture import Picture
from swarmpy.core.model.events import node_name
from swarmpy.core.model.kubernetes_object import POD_UID_ANNOTATION, TABLE, TEMPLATE_ANNOTATION
from swarmpy.core.model.service import API_VERSION, DEPLOYMENT, is_job, kind_of
from swarmpy.kubernetes.encode.metadata import owner_reference
from swarmpy.kubernetes.encode.pod_spec import PodTemplate, template
from swarmpy.pb.objects_pb2 import CronJob, KubernetesObject, Node, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import NODE_STATE_READY, TASK_STATE_REMOVE, PortConfig

Object: TypeAlias = dict[str, Any]
"""A Kubernetes object in its JSON form."""

DEFAULT_NAMESPACE = "default"
"""The namespace of objects outside any stack, and of the stack with this name."""


class ClusterView:
    """A view of one snapshot of the swarm. Create a new one when the snapshot changes."""

    def __init__(self, picture: Picture) -> None:
        self._picture = picture
        self._templates: dict[tuple[str, int], PodTemplate] = {}

    def rows(self, table: str) -> Collection[Any]:
        return self._picture.tables[table].values()

    def stored(
        self, group: str, kind: str, *, tombstones: bool = False
    ) -> Mapping[tuple[str, str], KubernetesObject]:
        """Return (namespace, name) -> the stored object, for one kind."""
        rows = self._stored_by_kind[group, kind]
        return rows if tombstones else {key: row for key, row in rows.items() if not row.tombstone}

    def stored_workload(self, row: Service | CronJob) -> KubernetesObject | None:
        """Return the stored object that a service or cron job is derived from."""
        kind = "CronJob" if isinstance(row, CronJob) else kind_of(row)
        group = "batch" if isinstance(row, CronJob) else API_VERSION[kind].rpartition("/")[0]
        key = self.namespace(row.stack_id), self.name(row.spec.name, row.stack_id)
        found = self._stored_by_kind[group, kind].get(key) if row.stack_id else None
        return None if found is None or found.tombstone else found

    def uid(self, row: Service | CronJob) -> str:
        """Return the uid under which clients know a workload."""
        return (self.stored_workload(row) or row).id

    def has_no_stack(self, view: Object) -> bool:
        """Return whether a view shows a native object that is outside any stack."""
        return getattr(self._native(view["metadata"]["uid"]), "stack_id", None) == ""

    def is_leftover(self, native_id: str) -> bool:
        """Return whether this is a workload whose stored object has been deleted."""
        if (cron_job := self.cron_job(native_id)) is not None:
            return cron_job.removing and TEMPLATE_ANNOTATION in cron_job.spec.job.annotations
        service = self.service(native_id)
        return bool(
            service and service.removing and TEMPLATE_ANNOTATION in service.spec.annotations
        )

    def deleted_pod_uid(self, task_id: str) -> str:
        """Return the uid of the deleted Pod that a stopping task belongs to, or ""."""
        task = self._picture.tasks.get(task_id)
        service = self.service(task.service_id) if task else None
        return (
            service.spec.annotations.get(POD_UID_ANNOTATION, "")
            if service and service.removing
            else ""
        )

    def latest_version(self, native_id: str) -> int:
        """Return the highest version of a native object and its tasks."""
        rows = (self._native(native_id), *self.tasks_of(native_id))
        return max((row.version for row in rows if row is not None), default=0)

    def _native(self, native_id: str) -> Any:
        tables = self._picture.tables.values()
        return next((rows[native_id] for rows in tables if native_id in rows), None)

    @cached_property
    def _stored_by_kind(
        self,
    ) -> defaultdict[tuple[str, str], dict[tuple[str, str], KubernetesObject]]:
        by_kind: defaultdict[tuple[str, str], dict[tuple[str, str], KubernetesObject]]
        by_kind = defaultdict(dict)
        for row in sorted(self.rows(TABLE), key=lambda row: not row.tombstone):
            by_kind[row.group, row.kind][row.namespace, row.name] = row
        return by_kind

    def namespace(self, stack_id: str) -> str:
        """Return the namespace of a stack, which is the stack's name."""
        stack = self._picture.tables["stacks"].get(stack_id)
        return stack.name if stack is not None else DEFAULT_NAMESPACE

    def name(self, stored_name: str, stack_id: str) -> str:
        """Return a name without its namespace prefix: "shop_web" is "web" in "shop"."""
        return stored_name.removeprefix(f"{self.namespace(stack_id)}_") if stack_id else stored_name

    def service(self, service_id: str) -> Service | None:
        return self._picture.services.get(service_id)

    def cron_job(self, cron_job_id: str) -> CronJob | None:
        return self._picture.tables["cron_jobs"].get(cron_job_id)

    def node(self, node_id: str) -> Node | None:
        return self._picture.tables["nodes"].get(node_id)

    def node_name(self, node_id: str) -> str:
        return node_name(self.node(node_id), node_id)

    def node_addresses(self) -> list[str]:
        """Return the addresses of the ready nodes, each of which serves all published ports."""
        nodes: Collection[Node] = self.rows("nodes")
        return sorted(
            node.status.address for node in nodes if node.status.state == NODE_STATE_READY
        )

    def tasks_of(self, service_id: str) -> list[Task]:
        return self._tasks_by_service[service_id]

    def template(self, source: Service | Task) -> PodTemplate:
        """Return the pod template of a service's current version, or of a task's version."""
        service_id = source.id if isinstance(source, Service) else source.service_id
        cached = self._templates.get((service_id, source.spec_version))
        if cached is None:
            spec = source.spec.task if isinstance(source, Service) else self._original_spec(source)
            cached = self.build_template(self.service(service_id), spec, source.ports)
            self._templates[service_id, source.spec_version] = cached
        return cached

    def _original_spec(self, task: Task) -> TaskSpec:
        """Return the spec of a task's version. A deletion may override the task's grace period,
        which must not change the template hash in the names of pods.
        """
        if task.desired_state != TASK_STATE_REMOVE:
            return task.spec
        service = self.service(task.service_id)
        if service is not None and service.spec_version == task.spec_version:
            return service.spec.task
        for other in self._picture.tasks_of(task.service_id):
            if other.spec_version == task.spec_version and other.desired_state != TASK_STATE_REMOVE:
                return other.spec
        return task.spec

    def build_template(
        self, service: Service | None, spec: TaskSpec, ports: Iterable[PortConfig] = ()
    ) -> PodTemplate:
        """Return the pod template for a current or earlier task spec of a service."""
        stack_id = service.stack_id if service is not None else ""
        runs_to_completion = service is not None and is_job(service)
        return template(
            spec,
            ports,
            lambda stored: self.name(stored, stack_id),
            runs_to_completion=runs_to_completion,
        )

    @cached_property
    def _tasks_by_service(self) -> defaultdict[str, list[Task]]:
        by_service: defaultdict[str, list[Task]] = defaultdict(list)
        for task in self._picture.tasks.values():
            by_service[task.service_id].append(task)
        return by_service


def owner_of_pod(
    swarm: ClusterView, service: Service, pod_template: PodTemplate
) -> dict[str, Any] | None:
    """Return the owner reference of a service's pods. For a Deployment, this is a ReplicaSet."""
    kind, name = kind_of(service), swarm.name(service.spec.name, service.stack_id)
    if kind == "Pod":
        return None
    if kind == DEPLOYMENT:
        uid = replica_set_id(service, pod_template.hash)
        return owner_reference("apps/v1", "ReplicaSet", f"{name}-{pod_template.hash}", uid)
    return owner_reference(API_VERSION[kind], kind, name, swarm.uid(service))


def replica_set_id(service: Service, template_hash: str) -> str:
    return f"{service.id}-{template_hash}"
