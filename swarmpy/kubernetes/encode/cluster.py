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
from swarmpy.kubernetes.encode.pod_spec import Template, template
from swarmpy.pb.objects_pb2 import CronJob, Node, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import NODE_STATE_READY, TASK_STATE_REMOVE, PortConfig

Object: TypeAlias = dict[str, Any]
"""A Kubernetes object in its JSON form."""

DEFAULT_NAMESPACE = "default"
"""The namespace of objects outside any stack, and of the stack with this name."""


class Swarm:
    """A view of one snapshot of the swarm. Create a new one when the snapshot changes."""

    def __init__(self, picture: Picture) -> None:
        self._picture = picture
        self._templates: dict[tuple[str, int], Template] = {}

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
        return sorted(row.status.address for row in nodes if row.status.state == NODE_STATE_READY)

    def tasks_of(self, service_id: str) -> list[Task]:
        return self._tasks_by_service[service_id]

    def template(self, of: Service | Task) -> Template:
        """Return the pod template of a service's current version, or of a task's version."""
        service_id = of.id if isinstance(of, Service) else of.service_id
        found = self._templates.get((service_id, of.spec_version))
        if found is None:
            spec = of.spec.task if isinstance(of, Service) else self._original_spec(of)
            found = self.made_like(self.service(service_id), spec, of.ports)
            self._templates[service_id, of.spec_version] = found
        return found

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

    def made_like(
        self, service: Service | None, spec: TaskSpec, ports: Iterable[PortConfig] = ()
    ) -> Template:
        """Return the pod template for a current or earlier task spec of a service."""
        stack_id = service.stack_id if service is not None else ""
        ends = service is not None and is_job(service)
        return template(spec, ports, lambda stored: self.name(stored, stack_id), ends=ends)

    @cached_property
    def _tasks_by_service(self) -> defaultdict[str, list[Task]]:
        found: defaultdict[str, list[Task]] = defaultdict(list)
        for task in self._picture.tasks.values():
            found[task.service_id].append(task)
        return found


def owner_of_pod(swarm: Swarm, service: Service, made_like: Template) -> dict[str, Any] | None:
    """Return the owner reference of a service's pods. For a Deployment, this is a ReplicaSet."""
    kind, name = kind_of(service), swarm.name(service.spec.name, service.stack_id)
    if kind == "Pod":
        return None
    if kind == DEPLOYMENT:
        uid = replica_set_id(service, made_like.hash)
        return owner_reference("apps/v1", "ReplicaSet", f"{name}-{made_like.hash}", uid)
    return owner_reference(API_VERSION[kind], kind, name, service.id)


def replica_set_id(service: Service, template_hash: str) -> str:
    return f"{service.id}-{template_hash}"
