"""The input of admission rules: the cluster state after a transaction, seen from one namespace."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.container.templates.template import FIELDS, render
from swarmpy.core.model.template_text import is_template
from swarmpy.core.network.reserved_ports import ReservedPorts
from swarmpy.core.routes.hosts.host_claims import HostClaim, HostOwners, claimed_at_ms, patterns_of
from swarmpy.manager.auth.namespaces import Namespaces, name_of
from swarmpy.manager.queries.selectors import reserved_ports
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import Network, Volume
from swarmpy.store.tables import BY_NAME
from swarmpy.store.transaction import Transaction

VARIABLE = "\0"
"""Placeholder for the part of a template that is expanded only on the node."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A permission that a spec needs in addition to the permission to write its own object.

    An update needs only the requirements that the stored spec does not already have.
    """

    reason: str
    """The part of the spec that needs it, for example "secret 'b_pw'"."""
    verb: str = EVERYTHING.verb
    resource: str = EVERYTHING.resource
    namespace: str = ""
    name: str = ""
    remedy: str = ""
    """The hint to show if only cluster administrators have the permission."""
    terms: bytes = b""
    """The parts of the spec that it was granted for. If they change, it is needed again."""
    exposes_data: bool = False
    """It gives containers access to data, so it is needed again when the containers change."""

    @property
    def question(self) -> AccessQuestion:
        return AccessQuestion(
            verb=self.verb, resource=self.resource, namespace=self.namespace, name=self.name
        )


class Cluster:
    """Store lookups that include the objects which a transaction writes."""

    def __init__(self, tx: Transaction) -> None:
        self.tx = tx
        self.view = tx.view
        self.namespaces = Namespaces(tx.view, [row for _, row in tx.stacks.written()])
        self._created: dict[str, dict[str, list[Any]]] = {}

    def named(self, table: str, name: str) -> list[Any]:
        """Return the objects with this name; for configs and secrets, all versions."""
        if table not in self._created:
            created = self._created[table] = {}
            for old, row in self.tx.table(table).written():
                if old is None:
                    created.setdefault(name_of(row), []).append(row)
        indexes = [
            index_name for index_name in ("name", "family") if index_name in BY_NAME[table].indexes
        ]
        ids = {row.id for index in indexes for row in self.view.table(table).by(index, name)}
        stored = (self.tx.table(table).find(row_id) for row_id in sorted(ids))
        return [*filter(None, stored), *self._created[table].get(name, ())]

    def networks(self, reference: str) -> list[Network]:
        """Return the networks that a name or id could refer to."""
        by_id = self.tx.networks.find(reference)
        return [*self.named("networks", reference), *filter(None, [by_id])]

    @cached_property
    def reserved_ports(self) -> ReservedPorts:
        return reserved_ports(self.view)

    @cached_property
    def hosts(self) -> HostOwners:
        """The owners of route hosts before the transaction."""
        claims = (
            HostClaim(pattern, self.namespaces.of_object(route), claimed_at_ms(route, pattern))
            for route in self.view.routes
            for pattern, _ in patterns_of(route.spec)
        )
        return HostOwners(claims, set(self.view.cluster.spec.shared_hosts))


@dataclass(frozen=True, slots=True)
class Scope:
    """The object whose spec is being checked."""

    cluster: Cluster
    namespace: str
    name: str
    """As stored: "shop_web"."""

    def expanded(self, text: str) -> str:
        """Return a template with the service's name filled in, and VARIABLE for other fields."""
        if not is_template(text):
            return text
        known = {".Service.Name": self.name, ".Task.Name": f"{self.name}-{VARIABLE}"}
        return render(text, dict.fromkeys(FIELDS, VARIABLE) | known, {})

    def volumes(self, source: str) -> list[Volume]:
        """Return the volumes that a mount source could refer to. Some engine names are
        "NAME.ID".
        """
        cluster = self.cluster
        name, variable, _ = self.expanded(source).partition(VARIABLE)
        if variable:
            return [
                row for row in cluster.view.volumes if f"{row.spec.name}.{row.id}".startswith(name)
            ]
        by_id = cluster.tx.volumes.find(name.rpartition(".")[2])
        rows = [*cluster.named("volumes", name), *filter(None, [by_id])]
        if not rows:  # a volume that was set aside still has this name in its engine
            rows = cluster.view.volumes.by("engine_name", name)
        return [row for row in rows if not row.implicit]  # those still belong to no namespace

    def foreign(self, table: str) -> Iterator[tuple[str, Any]]:
        """Yield (namespace, object) for the stored objects of other namespaces."""
        for row in self.cluster.view.table(table):
            if (namespace := self.cluster.namespaces.of_object(row)) != self.namespace:
                yield namespace, row

    def owners(self, name: str, rows: Iterable[Any]) -> list[tuple[str, str]]:
        """Return (namespace, short name) for each target of a reference in another namespace.

        `rows` are the objects that it resolves to. If there are none, every namespace that the name
        could later belong to counts.
        """
        namespaces = self.cluster.namespaces
        targets = {(namespaces.of_object(row), name_of(row)) for row in rows}
        targets = targets or {(namespace, name) for namespace in namespaces.candidates(name)}
        return [
            (namespace, full.removeprefix(f"{namespace}_"))
            for namespace, full in sorted(targets)
            if namespace != self.namespace
        ]
