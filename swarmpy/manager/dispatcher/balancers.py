"""What nodes are told of services and network policies, kept up to date for all sessions at once.

Every node is told of a service with a port that is published in the mesh, or routed; of any other,
those nodes that share a network with it. So most changes of most services concern few nodes,
however many there are.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarmpy.core.model.labels import label_texts
from swarmpy.core.model.node import is_down
from swarmpy.core.model.task import is_running
from swarmpy.core.network.balancer import balancer_endpoints, is_asked
from swarmpy.core.network.endpoints import is_told_everywhere, service_endpoints
from swarmpy.core.network.task_ports import any_encrypted
from swarmpy.manager.dispatcher.guards import Guards
from swarmpy.manager.queries.selectors import selected
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Task
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange, changes_of


@dataclass(slots=True)
class Concerned:
    """Who must look again."""

    everybody: bool = False
    networks: set[str] = field(default_factory=set)
    """Nodes that are on one of these."""

    def add(self, balancer: ServiceEndpoints | None) -> None:
        if balancer is not None:
            self.everybody |= bool(balancer.frontends)
            self.networks.update(network.network_id for network in balancer.networks)


class Balancers:
    """Recomputes only what a commit touched; an unchanged balancer stays the same object."""

    def __init__(self) -> None:
        self.guards = Guards()
        self.index = 0
        """Of the store: what is told is as new, or newer."""
        self._told: dict[str, ServiceEndpoints] = {}
        """Of services and of load balancers that stand apart, by id."""
        self._everywhere: set[str] = set()
        """Those that every node is told of."""
        self._on_network: dict[str, set[str]] = {}
        """Network id -> those that have an address or a name there."""

    def told_on(self, networks: Collection[str]) -> Iterator[ServiceEndpoints]:
        """Yield what a node is told that is on these networks."""
        ids = self._everywhere.union(*(self._on_network.get(one, ()) for one in networks))
        return (self._told[service_id] for service_id in sorted(ids))

    def follow(self, view: View, commits: Iterable[Commit]) -> Concerned:
        """Take commits in; return whom the changes concern."""
        commits = list(commits)
        self.index = max((commit.index for commit in commits), default=self.index)
        touched = self._touched(view, commits)
        nodes = view.nodes.by_id() if touched else {}
        concerned = Concerned(networks=self.guards.follow(view, commits))
        for row_id in touched:
            self._refresh(view, row_id, nodes, concerned)
        return concerned

    def _touched(self, view: View, commits: Collection[Commit]) -> set[str]:
        """Return the ids of what may be told otherwise now."""
        nodes = changes_of(commits, "nodes")
        if any(commit.resync for commit in commits) or any(map(_moves, nodes)):
            return {*self._told, *(row.id for row in (*view.services, *view.load_balancers))}
        tasks = [row for _, _, old, new in changes_of(commits, "tasks") for row in (old, new)]
        for _, node_id, old, new in nodes:
            if is_down(old) != is_down(new):
                tasks += view.tasks.by("node_id", node_id)
        named = (change.id for change in changes_of(commits, "services", "load_balancers"))
        return {*named, *_reached_by(view, filter(None, tasks))}

    def _refresh(
        self, view: View, row_id: str, nodes: Mapping[str, Node], concerned: Concerned
    ) -> None:
        before, after = self._told.get(row_id), told_of(view, row_id, nodes)
        if after == before:
            return
        concerned.add(before)
        concerned.add(after)
        self._forget(row_id)
        if after is not None:
            self._told[row_id] = after
            if after.frontends:
                self._everywhere.add(row_id)
            for network in after.networks:
                self._on_network.setdefault(network.network_id, set()).add(row_id)

    def _forget(self, row_id: str) -> None:
        balancer = self._told.pop(row_id, None)
        self._everywhere.discard(row_id)
        for network in () if balancer is None else balancer.networks:
            there = self._on_network[network.network_id]
            there.discard(row_id)
            if not there:
                del self._on_network[network.network_id]


def told_of(view: View, row_id: str, nodes: Mapping[str, Node]) -> ServiceEndpoints | None:
    """Return what is told of a service or load balancer; None when that would be nothing."""
    row = view.services.find(row_id) or view.load_balancers.find(row_id)
    if row is None:
        return None

    def find_network(reference: str) -> Network | None:
        named = view.networks.by("name", reference)
        return named[0] if named else view.networks.find(reference)

    stack = view.stacks.find(row.stack_id) if row.stack_id else None
    name = "" if stack is None else stack.name
    if isinstance(row, LoadBalancer):
        tasks = [task for task in selected(view, row) if is_asked(row.spec, task)]
        balancer = balancer_endpoints(row, tasks, nodes, find_network, name)
    elif row.spec.task.networks or is_told_everywhere(row):
        tasks = list(view.tasks.by("service_id", row_id))
        balancer = service_endpoints(row, tasks, nodes, find_network, name)
    else:
        return None
    if balancer.frontends:
        # A service's own networks count too: nodes may learn of its new tasks by gossip first.
        used = {held.network_id for task in tasks for held in task.addresses}
        used.update(one.network_id for one in balancer.networks)
        balancer.plaintext = not any_encrypted(map(view.networks.find, used))
    return balancer if balancer.frontends or balancer.networks else None


def _reached_by(view: View, rows: Iterable[Task]) -> Iterator[str]:
    """Yield the ids of what may lead to these tasks."""
    for task in rows:
        if is_running(task):
            yield task.service_id
            for label in label_texts(task.spec):
                yield from (row.id for row in view.load_balancers.by("selects", label))


def _moves(change: RowChange) -> bool:
    """Say whether a node came, went, or is reached by another address."""
    old, new = change.old, change.new
    return old is None or new is None or old.status.address != new.status.address
