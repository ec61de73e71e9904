"""Caches the service endpoints and network policies that are sent to nodes, for all sessions.

A service with a routing mesh port or a routed port is sent to every node. Any other service is sent
only to the nodes that share a network with it. Most service changes therefore affect few nodes,
regardless of cluster size.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import filterfalse

from swarmpy.core.model.kubernetes.kubernetes_index import ENDPOINT_KINDS
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE
from swarmpy.core.model.labels import label_strings
from swarmpy.core.model.node import is_down, is_rebooting
from swarmpy.core.model.service import phase, rules_of
from swarmpy.core.model.task import is_running, serves_while_draining, should_run
from swarmpy.core.network.balancer import balancer_endpoints, is_published
from swarmpy.core.network.endpoints import is_sent_to_all_nodes, service_endpoints
from swarmpy.core.network.gossip_endpoints import tasks_of
from swarmpy.core.network.hold import as_serving, can_serve, handover_hold_s, hold_s, reboot_hold_s
from swarmpy.core.network.lost_tasks import has_ended_silently, lost_tasks
from swarmpy.core.network.manual_endpoints import add_manual_backends
from swarmpy.core.network.own_names import own_names
from swarmpy.core.network.task_names import are_peers, has_started_unready
from swarmpy.core.network.task_ports import any_encrypted
from swarmpy.core.stack.retirement import renamed_to, takes_unserved_port
from swarmpy.manager.dispatcher.network_policies import NetworkPolicyCache
from swarmpy.manager.queries.manual_endpoints import balancers_of, manual_backends, manual_endpoints
from swarmpy.manager.queries.selectors import selected_tasks
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Service, Stack, Task
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange, changes_of


@dataclass(slots=True)
class AffectedNodes:
    """The endpoints and policies that changed, and the nodes that may have them."""

    all_nodes: bool = False
    networks: set[str] = field(default_factory=set)
    """The nodes that are attached to one of these networks."""
    endpoint_ids: set[str] = field(default_factory=set)
    policy_networks: set[str] = field(default_factory=set)
    """The networks on which a policy changed."""

    def add(self, balancer: ServiceEndpoints | None) -> None:
        if balancer is not None:
            self.endpoint_ids.add(balancer.id)
            self.all_nodes |= bool(balancer.frontends)
            self.networks.update(network.network_id for network in balancer.networks)


class Balancers:
    """Recomputes only the endpoints that a commit affects. Unchanged ones stay the same object."""

    def __init__(self) -> None:
        self.policies = NetworkPolicyCache()
        self.index = 0
        """The cached endpoints are at least as new as this store index."""
        self._endpoints: dict[str, ServiceEndpoints] = {}
        """The endpoints of services and standalone load balancers, by id."""
        self._everywhere: set[str] = set()
        """Ids of the entries that every node receives."""
        self._on_network: dict[str, set[str]] = {}
        """Network id -> ids of the entries that have an address or a name on that network."""
        self._without_tasks: set[str] = set()
        """Ids of the entries without a ready task. Their hold depends on tasks in any state."""
        self._handing_over: set[str] = set()
        """Ids of those among them with retiring ports. Their hold depends on other services."""
        self._awaiting_peers: set[str] = set()
        """Ids of the entries whose `peer_ids` depend on the other services of their stack."""
        self._manual: dict[str, frozenset[str]] = {}
        """Load balancer id -> the addresses in its Endpoints and EndpointSlices, if it has any."""

    def endpoints_on(self, networks: Collection[str]) -> Iterator[ServiceEndpoints]:
        """Yield the endpoints for a node that is attached to these networks."""
        ids = self._everywhere.union(
            *(self._on_network.get(network_id, ()) for network_id in networks)
        )
        return (self._endpoints[service_id] for service_id in sorted(ids))

    def find(self, row_id: str) -> ServiceEndpoints | None:
        return self._endpoints.get(row_id)

    def update(self, view: View, commits: Iterable[Commit]) -> AffectedNodes:
        """Update the cache from commits, and return the affected nodes."""
        commits = list(commits)
        self.index = max((commit.index for commit in commits), default=self.index)
        changed_ids = self._changed_ids(view, commits)
        nodes = view.nodes.by_id() if changed_ids else {}
        affected = AffectedNodes(policy_networks=self.policies.update(view, commits))
        for row_id in changed_ids:
            self._refresh(view, row_id, nodes, affected)
        return affected

    def _changed_ids(self, view: View, commits: Collection[Commit]) -> set[str]:
        """Return the ids of the entries that may have changed."""
        if any(commit.resync for commit in commits):
            return {*self._endpoints, *(row.id for row in (*view.services, *view.load_balancers))}
        tasks = [row for _, _, old, new in changes_of(commits, "tasks") for row in (old, new)]
        for change in changes_of(commits, "nodes"):
            if _address_changed(change) or any(
                test(change.old) != test(change.new) for test in (is_down, is_rebooting)
            ):
                tasks += view.tasks.by("node_id", change.id)
        named = {change.id for change in changes_of(commits, "services", "load_balancers")}
        for _, _, old, new in changes_of(commits, "services") if self._awaiting_peers else ():
            if old is None or new is None or old.spec != new.spec:
                stack = view.services.by("stack_id", (new or old).stack_id)
                named.update(row.id for row in stack if row.id in self._awaiting_peers)
        for _, _, old, new in changes_of(commits, "services"):
            named.update(key for row in (old, new) if row for key in row.retirement.successors)
        for change in filter(_declares_other_names, changes_of(commits, "stacks")):
            named.update(row.id for row in view.services.by("stack_id", change.id))
        named.update(self._handing_over, self._manual_ids(view, commits, tasks))
        named.update(_routing_to(view, filter(None, tasks), self._without_tasks))
        for key in view.services.distinct("retiring_in"):
            rows = view.services.by("retiring_in", key)
            named.update(x.id for x in rows if not named.isdisjoint(x.retirement.successors))
        return named

    def _manual_ids(
        self, view: View, commits: Collection[Commit], tasks: Iterable[Task | None]
    ) -> Iterator[str]:
        """Yield the load balancers whose listed addresses, or the owners of those, changed."""
        for _, _, old, new in changes_of(commits, TABLE):
            for row in filter(None, (old, new)):
                if (row.group, row.kind) in ENDPOINT_KINDS:
                    yield from (balancer.id for balancer in balancers_of(view, row))
        if not self._manual:
            return
        if any(changes_of(commits, "networks", "nodes", "load_balancers")):
            yield from self._manual
        held = {one.address.partition("/")[0] for task in tasks if task for one in task.addresses}
        yield from (key for key, listed in self._manual.items() if not listed.isdisjoint(held))

    def _refresh(
        self, view: View, row_id: str, nodes: Mapping[str, Node], affected: AffectedNodes
    ) -> None:
        before, after = self._endpoints.get(row_id), compute_endpoints(view, row_id, nodes)
        self._manual.pop(row_id, None)
        if (row := view.load_balancers.find(row_id)) and (listed := manual_endpoints(view, row)):
            self._manual[row_id] = frozenset(endpoint.address for endpoint in listed)
        if after == before:
            return
        affected.add(before)
        affected.add(after)
        self._remove(row_id)
        if after is not None:
            self._endpoints[row_id] = after
            if not tasks_of(after):
                self._without_tasks.add(row_id)
                if any(one.retiring for one in after.frontends):
                    self._handing_over.add(row_id)
            if _awaits_peers(after):
                self._awaiting_peers.add(row_id)
            if after.frontends:
                self._everywhere.add(row_id)
            for network in after.networks:
                self._on_network.setdefault(network.network_id, set()).add(row_id)

    def _remove(self, row_id: str) -> None:
        balancer = self._endpoints.pop(row_id, None)
        self._everywhere.discard(row_id)
        self._without_tasks.discard(row_id)
        self._handing_over.discard(row_id)
        self._awaiting_peers.discard(row_id)
        for network in () if balancer is None else balancer.networks:
            ids_on_network = self._on_network[network.network_id]
            ids_on_network.discard(row_id)
            if not ids_on_network:
                del self._on_network[network.network_id]


def compute_endpoints(
    view: View, row_id: str, nodes: Mapping[str, Node]
) -> ServiceEndpoints | None:
    """Return the endpoints of a service or load balancer, or None if no node needs them."""
    row = view.services.find(row_id) or view.load_balancers.find(row_id)
    if row is None:
        return None
    if isinstance(row, LoadBalancer):
        tasks = list(selected_tasks(view, row))
    elif row.spec.task.networks or is_sent_to_all_nodes(row):
        tasks = list(view.tasks.by("service_id", row_id))
    else:
        return None
    endpoints = _endpoints_of(view, row, tasks, nodes)
    if endpoints.hold_s and any(map(serves_while_draining, tasks)):
        unheld = _endpoints_of(view, row, [as_serving(task, nodes) for task in tasks], nodes)
        if can_serve(unheld):
            endpoints = unheld
    return endpoints if endpoints.frontends or endpoints.networks else None


def _endpoints_of(
    view: View, row: Service | LoadBalancer, selected: list[Task], nodes: Mapping[str, Node]
) -> ServiceEndpoints:
    def find_network(reference: str) -> Network | None:
        named = view.networks.by("name", reference)
        return named[0] if named else view.networks.find(reference)

    stack = view.stacks.find(row.stack_id) if row.stack_id else None
    name = "" if stack is None else stack.name
    if isinstance(row, LoadBalancer):
        tasks = [task for task in selected if is_published(row.spec, task)]
        balancer = balancer_endpoints(row, tasks, nodes, find_network, name)
        manual = manual_backends(view, row, manual_endpoints(view, row))
        add_manual_backends(balancer, manual, nodes)
        tasks += (backend.task for backend in manual if backend.task is not None)
    else:
        tasks = selected
        balancer = service_endpoints(row, tasks, nodes, find_network, name)
        balancer.has_only_own_names = row.spec.task.pod.is_strict
        if stack is not None and not rules_of(row.spec).is_kubernetes:
            networks = (find_network(one.network) for one in row.spec.task.networks)
            balancer.own_names.extend(own_names(stack, filter(None, networks)))
        if _awaits_peers(balancer):
            balancer.peer_ids.extend(_peer_ids(view, row, name))
        siblings = view.services.by("stack_id", row.stack_id) if phase(row).is_displaced else ()
        if siblings and (new := renamed_to(row, siblings, volume_finder(view))):
            # Callers that have not been updated yet reach the successor by the old name and VIP.
            selected = list(view.tasks.by("service_id", new.id))
            balancer.members.extend(service_endpoints(new, selected, nodes).members)
    balancer.lost_tasks.extend(lost_tasks(selected, nodes))
    if not tasks_of(balancer) and not balancer.external_endpoints:
        balancer.hold_s = _longest_hold_s(view, selected, nodes) or _handover_hold_s(view, row)
    if balancer.frontends:
        # A service's own networks count too: nodes may learn of its new tasks by gossip first.
        used = {held.network_id for task in tasks for held in task.addresses}
        used.update(network.network_id for network in balancer.networks)
        balancer.plaintext = not any_encrypted(map(view.networks.find, used))
    return balancer


def _declares_other_names(change: RowChange) -> bool:
    old, new = change.old or Stack(), change.new or Stack()
    return (old.deployed_names, old.undeployed_names) != (new.deployed_names, new.undeployed_names)


def _awaits_peers(endpoints: ServiceEndpoints) -> bool:
    """Return whether a service in a stack has started tasks, none of which is ready."""
    return bool(endpoints.stack and endpoints.unready_members and not endpoints.members)


def _peer_ids(view: View, service: Service, stack: str) -> list[str]:
    return sorted(
        other.id
        for other in view.services.by("stack_id", service.stack_id)
        if other.id != service.id and are_peers(service.spec, other.spec, stack)
    )


def _longest_hold_s(view: View, tasks: Iterable[Task], nodes: Mapping[str, Node]) -> float:
    """Return the longest hold of the services of these tasks, which may be several."""
    by_service: dict[str, list[Task]] = {}
    for task in tasks:
        by_service.setdefault(task.service_id, []).append(task)
    services = filter(None, map(view.services.find, by_service))
    holds = (
        reboot_hold_s(row, by_service[row.id], nodes)
        or hold_s(row, [*by_service[row.id], *_replaced_tasks(view, row)])
        for row in services
    )
    return max(holds, default=0.0)


def _handover_hold_s(view: View, old: Service | LoadBalancer) -> float:
    if not isinstance(old, Service) or not old.retiring_ports:
        return 0.0
    stack = view.services.by("stack_id", old.stack_id)
    successors = (new for new in stack if takes_unserved_port(new, old))
    holds = (handover_hold_s(new, view.tasks.by("service_id", new.id)) for new in successors)
    return max(holds, default=0.0)


def _replaced_tasks(view: View, service: Service) -> Iterator[Task]:
    """Yield the tasks of the services that have stopped for this one, as in a stop-first update."""
    for row in view.services.by("retiring_in", service.stack_id):
        if phase(row).is_displaced and service.id in row.retirement.successors:
            yield from filterfalse(should_run, view.tasks.by("service_id", row.id))


def _routing_to(view: View, rows: Iterable[Task], without_tasks: Collection[str]) -> Iterator[str]:
    """Yield the ids of the services and load balancers that may route to or wait for tasks."""
    has_balancers = len(view.load_balancers) > 0
    for task in rows:
        if has_started_unready(task):
            yield task.service_id
        ids = [task.service_id]
        for label in label_strings(task) if has_balancers else ():
            for row in view.load_balancers.by("selects", label):
                ids.append(row.id)
                if is_published(row.spec, task):
                    yield row.id
        is_listed = is_running(task) or has_ended_silently(task)
        yield from (row_id for row_id in ids if is_listed or row_id in without_tasks)


def _address_changed(change: RowChange) -> bool:
    """Return whether a node was added or removed, or changed its address."""
    old, new = change.old, change.new
    return old is None or new is None or old.status.address != new.status.address
