"""A consistent, read-only view of the cluster state."""

from collections.abc import Iterable
from typing import Any

from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.notifications_pb2 import Receiver
from swarmpy.pb.objects_pb2 import (
    Account,
    Certificate,
    Cluster,
    Config,
    CronJob,
    Event,
    JoinToken,
    KubernetesObject,
    LoadBalancer,
    Network,
    NetworkPolicy,
    Node,
    RegistryCredential,
    Revision,
    Role,
    RoleBinding,
    Route,
    Secret,
    Service,
    Stack,
    StackRevision,
    Task,
    Volume,
)
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.store.read_write_sets import TrackedTable, WriteSet
from swarmpy.store.table import Table
from swarmpy.store.tables import BY_NAME


class View:
    """All tables. Do not hold a view across an `await`: the next commit changes it."""

    def __init__(self) -> None:
        self.index = 0
        """The index of the last applied Raft log entry."""
        self.clusters = Table[Cluster](BY_NAME["clusters"])
        self.nodes = Table[Node](BY_NAME["nodes"])
        self.services = Table[Service](BY_NAME["services"])
        self.revisions = Table[Revision](BY_NAME["revisions"])
        self.cron_jobs = Table[CronJob](BY_NAME["cron_jobs"])
        self.tasks = Table[Task](BY_NAME["tasks"])
        self.networks = Table[Network](BY_NAME["networks"])
        self.load_balancers = Table[LoadBalancer](BY_NAME["load_balancers"])
        self.routes = Table[Route](BY_NAME["routes"])
        self.network_policies = Table[NetworkPolicy](BY_NAME["network_policies"])
        self.accounts = Table[Account](BY_NAME["accounts"])
        self.roles = Table[Role](BY_NAME["roles"])
        self.role_bindings = Table[RoleBinding](BY_NAME["role_bindings"])
        self.certificates = Table[Certificate](BY_NAME["certificates"])
        self.configs = Table[Config](BY_NAME["configs"])
        self.secrets = Table[Secret](BY_NAME["secrets"])
        self.volumes = Table[Volume](BY_NAME["volumes"])
        self.stacks = Table[Stack](BY_NAME["stacks"])
        self.stack_revisions = Table[StackRevision](BY_NAME["stack_revisions"])
        self.pushed_images = Table[PushedImage](BY_NAME["pushed_images"])
        self.registry_credentials = Table[RegistryCredential](BY_NAME["registry_credentials"])
        self.repositories = Table[Repository](BY_NAME["repositories"])
        self.receivers = Table[Receiver](BY_NAME["receivers"])
        self.git_sources = Table[GitSource](BY_NAME["git_sources"])
        self.stack_variables = Table[StackVariables](BY_NAME["stack_variables"])
        self.kubernetes_objects = Table[KubernetesObject](BY_NAME["kubernetes_objects"])
        self.join_tokens = Table[JoinToken](BY_NAME["join_tokens"])
        self.events = Table[Event](BY_NAME["events"])

    @property
    def cluster(self) -> Cluster:
        """The single Cluster row. Raises NotFound if it has not been created yet."""
        for cluster in self.clusters:
            return cluster
        return self.clusters.get("cluster")

    def table(self, name: str) -> Table[Any]:
        """Return the table called `name` in swarmpy/store/tables.py."""
        return getattr(self, name)  # type: ignore[no-any-return]


class TrackedView(View):
    """A view of the same state that records its read set."""

    def __init__(self, view: View) -> None:
        self.index = view.index
        self._view = view

    def __getattr__(self, name: str) -> TrackedTable[Any]:
        """Wrap tables on first use, because most transactions read only a few."""
        tracked = vars(self)[name] = TrackedTable(self._view.table(name))
        return tracked

    def conflicts_with(self, write_sets: Iterable[WriteSet]) -> bool:
        """Each write calls this once per write in flight, so it avoids generators."""
        tables = vars(self)
        for write_set in write_sets:
            table = tables.get(write_set.schema.name)
            if table is not None and write_set.overlaps(table.reads):
                return True
        return False
