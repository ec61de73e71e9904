"""The lookups that encoders share: names, namespaces, pod templates and pod owners."""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from typing import Any

from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.events import node_name
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.kubernetes_object import (
    POD_UID_ANNOTATION,
    TABLE,
    TEMPLATE_ANNOTATION,
)
from swarmpy.core.model.labels import label_strings
from swarmpy.core.model.service import API_VERSION, DEPLOYMENT, has_orphaned_pods, is_job, kind_of
from swarmpy.kubernetes.encode.metadata import owner_reference
from swarmpy.kubernetes.encode.pods.pod_spec import PodTemplate, template
from swarmpy.pb.objects_pb2 import CronJob, KubernetesObject, Node, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import NODE_STATE_READY, TASK_STATE_REMOVE, PortConfig

type Object = dict[str, Any]
"""A Kubernetes object in its JSON form."""

DEFAULT_NAMESPACE = "default"
"""The namespace of objects outside any stack, and of the stack with this name."""

INDEXES: Mapping[str, Mapping[str, Callable[[Any], Iterable[Hashable]]]] = {
    "tasks": {
        "service_id": lambda task: (task.service_id,),
        "label": label_strings,
        "name": lambda task: (task.name,) if task.name else (),
    },
    "revisions": {"service_id": lambda row: (row.service_id,)},
    "services": {"cron_job_id": lambda row: (row.cron_job_id,)},
    "load_balancers": {"name": lambda row: (row.spec.name,)},
    "configs": {"family": lambda row: ((row.stack_id, family_of(row)),)},
    "secrets": {"family": lambda row: ((row.stack_id, family_of(row)),)},
    TABLE: {"key": lambda row: ((row.group, row.kind, row.namespace, row.name),)},
}
"""Table -> index -> the values under which `ClusterView.by` finds a row."""


class ClusterView:
    """A view of one snapshot of the swarm. Create a new one when the snapshot changes.

    Every lookup goes through `rows`, `find`, `by` or `sources`, where a watch records it.
    """

    def __init__(self, cache: ObjectCache, namespace: str | None = None) -> None:
        """With a namespace, encoders may omit the objects of all others."""
        self._cache = cache
        self._namespace = namespace
        self._indexes: dict[tuple[str, str], dict[Hashable, dict[str, Any]]] = {}
        self._templates: dict[tuple[str, int], PodTemplate] = {}

    @property
    def cluster_id(self) -> str:
        return self._cache.cluster_id

    @property
    def cluster_created_at_ms(self) -> int:
        return self._cache.cluster_created_at_ms

    def includes(self, namespace: str) -> bool:
        """Return whether encoders have to yield the objects of a namespace."""
        return self._namespace in {None, namespace}

    def rows(self, table: str) -> Collection[Any]:
        return self._cache.tables[table].values()

    def find(self, table: str, row_id: str) -> Any:
        """Return a row, or None."""
        return self._cache.tables[table].get(row_id)

    def by(self, table: str, index: str, value: Hashable) -> Collection[Any]:
        """Return the rows that have a value in one of `INDEXES`."""
        if (table, index) not in self._indexes:
            found = self._indexes[table, index] = {}
            for row in self._cache.tables[table].values():
                for key in INDEXES[table][index](row):
                    found.setdefault(key, {})[row.id] = row
        return self._indexes[table, index].get(value, {}).values()

    def sources(self, table: str) -> Iterable[Any]:
        """Return the rows to encode. A watch passes them one at a time, so an encoder that calls
        this must compute each of its views from one of these rows and from other lookups.
        """
        rows = self._source_rows(table)
        return rows if self._namespace is None else filter(self._may_be_in_namespace, rows)

    @property
    def includes_sourceless_views(self) -> bool:
        """Whether an encoder that calls `sources` is to yield its views that have no source."""
        return True

    def _source_rows(self, table: str) -> Iterable[Any]:
        return self.rows(table)

    def _may_be_in_namespace(self, row: Any) -> bool:
        owner = self.service(row.service_id) if isinstance(row, Task) else row
        stack_id = getattr(owner, "stack_id", None)
        return stack_id is None or self.namespace(stack_id) == self._namespace

    def _reindex(self, table: str, old: Any, new: Any) -> None:
        """Replace a row in the indexes that exist. None means that there is no such row."""
        for index, values_of in INDEXES.get(table, {}).items():
            if (found := self._indexes.get((table, index))) is None:
                continue
            values = set() if new is None else set(values_of(new))
            for value in () if old is None else set(values_of(old)) - values:
                del found[value][old.id]
                if not found[value]:
                    del found[value]
            for value in values:
                found.setdefault(value, {})[new.id] = new

    def stored(
        self, group: str, kind: str, *, tombstones: bool = False
    ) -> Mapping[tuple[str, str], KubernetesObject]:
        """Return (namespace, name) -> the stored object, for one kind."""
        rows = [row for row in self.rows(TABLE) if (row.group, row.kind) == (group, kind)]
        rows.sort(key=lambda row: not row.tombstone)
        return {(row.namespace, row.name): row for row in rows if tombstones or not row.tombstone}

    def stored_row(
        self, group: str, kind: str, namespace: str, name: str
    ) -> KubernetesObject | None:
        """Return the stored object with this name, or else its tombstone."""
        found: KubernetesObject | None = None
        for row in self.by(TABLE, "key", (group, kind, namespace, name)):
            if found is None or found.tombstone or not row.tombstone:
                found = row
        return found

    def stored_workload(self, row: Service | CronJob) -> KubernetesObject | None:
        """Return the stored object that a service or cron job is derived from."""
        if not row.stack_id:
            return None
        kind = "CronJob" if isinstance(row, CronJob) else kind_of(row)
        group = "batch" if isinstance(row, CronJob) else API_VERSION[kind].rpartition("/")[0]
        key = self.namespace(row.stack_id), self.name(row.spec.name, row.stack_id)
        found = self.stored_row(group, kind, *key)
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
        task = self.find("tasks", task_id)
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
        found = (self.find(table, native_id) for table in self._cache.tables)
        return next((row for row in found if row is not None), None)

    def namespace(self, stack_id: str) -> str:
        """Return the namespace of a stack, which is the stack's name."""
        stack = self.find("stacks", stack_id)
        return stack.name if stack is not None else DEFAULT_NAMESPACE

    def name(self, stored_name: str, stack_id: str) -> str:
        """Return a name without its namespace prefix: "shop_web" is "web" in "shop"."""
        return stored_name.removeprefix(f"{self.namespace(stack_id)}_") if stack_id else stored_name

    def service(self, service_id: str) -> Service | None:
        service: Service | None = self.find("services", service_id)
        return service

    def cron_job(self, cron_job_id: str) -> CronJob | None:
        cron_job: CronJob | None = self.find("cron_jobs", cron_job_id)
        return cron_job

    def node(self, node_id: str) -> Node | None:
        node: Node | None = self.find("nodes", node_id)
        return node

    def node_name(self, node_id: str) -> str:
        return node_name(self.node(node_id), node_id)

    def node_addresses(self) -> list[str]:
        """Return the addresses of the ready nodes, each of which serves all published ports."""
        nodes: Collection[Node] = self.rows("nodes")
        return sorted(
            node.status.address for node in nodes if node.status.state == NODE_STATE_READY
        )

    def tasks_of(self, service_id: str) -> list[Task]:
        return list(self.by("tasks", "service_id", service_id))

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
        for other in self.tasks_of(task.service_id):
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


def owner_of_pod(
    swarm: ClusterView, service: Service, pod_template: PodTemplate
) -> dict[str, Any] | None:
    """Return the owner reference of a service's pods. For a Deployment, this is a ReplicaSet."""
    kind, name = kind_of(service), swarm.name(service.spec.name, service.stack_id)
    if kind == "Pod" or has_orphaned_pods(service):
        return None
    if kind == DEPLOYMENT:
        uid = replica_set_id(service, pod_template.hash)
        return owner_reference("apps/v1", "ReplicaSet", f"{name}-{pod_template.hash}", uid)
    return owner_reference(API_VERSION[kind], kind, name, swarm.uid(service))


def replica_set_id(service: Service, template_hash: str) -> str:
    return f"{service.id}-{template_hash}"
