"""A local cache of watched objects, like a Kubernetes informer cache."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

from swarmpy.client.streams import Changes
from swarmpy.core.model.slots import oldest_first
from swarmpy.pb import objects_pb2
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.notifications_pb2 import Receiver
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.stack_variables_pb2 import StackVariables

TABLE_OF: dict[type[Any], str] = {
    objects_pb2.Cluster: "clusters",
    objects_pb2.Node: "nodes",
    objects_pb2.Service: "services",
    objects_pb2.Revision: "revisions",
    objects_pb2.CronJob: "cron_jobs",
    objects_pb2.Task: "tasks",
    objects_pb2.Network: "networks",
    objects_pb2.LoadBalancer: "load_balancers",
    objects_pb2.Route: "routes",
    objects_pb2.Certificate: "certificates",
    objects_pb2.NetworkPolicy: "network_policies",
    objects_pb2.Account: "accounts",
    objects_pb2.Role: "roles",
    objects_pb2.RoleBinding: "role_bindings",
    objects_pb2.Config: "configs",
    objects_pb2.Secret: "secrets",
    objects_pb2.Volume: "volumes",
    objects_pb2.Stack: "stacks",
    objects_pb2.StackRevision: "stack_revisions",
    objects_pb2.RegistryCredential: "registry_credentials",
    objects_pb2.KubernetesObject: "kubernetes_objects",
    PushedImage: "pushed_images",
    Repository: "repositories",
    Receiver: "receivers",
    GitSource: "git_sources",
    StackVariables: "stack_variables",
    objects_pb2.JoinToken: "join_tokens",
    objects_pb2.Event: "events",
}
"""Repeats store/tables.py, whose indexes are too slow to import for a client."""


@dataclass(slots=True)
class ObjectCache:
    """The state that a watch has delivered so far."""

    index: int = 0
    """The cache includes every commit up to this index."""
    tables: defaultdict[str, dict[str, Any]] = field(default_factory=lambda: defaultdict(dict))
    """Table name -> object ID -> object."""
    cluster_id: str = ""
    cluster_created_at_ms: int = 0

    @property
    def services(self) -> dict[str, Service]:
        return self.tables["services"]

    @property
    def tasks(self) -> dict[str, Task]:
        return self.tables["tasks"]

    def take(self, changes: Changes) -> None:
        """Apply a batch of changes from the watch."""
        if changes.resync:
            self.tables.clear()
            self.cluster_id = changes.cluster_id
            self.cluster_created_at_ms = changes.cluster_created_at_ms
        self.index = max(self.index, changes.index)
        for row in changes.rows:
            self.tables[TABLE_OF[type(row)]][row.id] = row
        for removed in changes.removed:
            self.tables[removed.table].pop(removed.id, None)

    def tasks_of(self, service_id: str) -> list[Task]:
        """Return a service's tasks, sorted by slot, then node, then oldest first."""
        tasks = [task for task in self.tasks.values() if task.service_id == service_id]
        return sorted(tasks, key=lambda task: (task.slot, task.node_id, oldest_first(task)))
