"""The lookups that encoders share: names, namespaces, pod templates and pod owners."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import cached_property
from typing import Any, TypeAlias

from swarmpy.client.picture import Picture
from swarmpy.core.model.events import node_name
from swarmpy.core.model.service import API_VERSION, DEPLOYMENT, is_job, kind_of
from swarmpy.kubernetes.encode.metadata import owner_reference
from swarmpy.kubernetes.encode.pod_spec import PodTemplate, template
from swarmpy.pb.objects_pb2 import CronJob, Node, Service, Task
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
    return owner_reference(API_VERSION[kind], kind, name, service.id)


def replica_set_id(service: Service, template_hash: str) -> str:
    return f"{service.id}-{template_hash}"
