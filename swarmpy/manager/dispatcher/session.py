"""The state of one agent's session: what was sent, and what is still to be sent.

Only requests are queued. A diff from the last sent state to the current one is computed when the
stream is writable, so a slow agent uses no extra memory. If the diff would be longer than the full
assignment set, the full set is sent instead.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from swarmpy.core.auth.ca_rotation import update_for_nodes
from swarmpy.errors import Unavailable
from swarmpy.manager.cancel_scope import CancelScope
from swarmpy.manager.dispatcher.assignments import (
    Assignments,
    add_tasks,
    assignments_for,
    diff_assignments,
    full_set,
    only_adds,
    update_endpoints,
)
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.dispatcher.gossip_access import gossip_access_of, seed_addresses
from swarmpy.manager.dispatcher.offline import offline_policy
from swarmpy.manager.dispatcher.task_tokens import TaskTokens
from swarmpy.manager.server import Send
from swarmpy.pb.dispatcher_pb2 import (
    AbsentNode,
    AssignmentDiff,
    CaUpdate,
    GossipAccess,
    LeftTasks,
    ManagerMessage,
    Managers,
    OfflinePolicy,
    StatusAck,
    VolumeInventory,
)
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.recovery_pb2 import SwarmHistory
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    NodeRole,
)
from swarmpy.store.view import View

MAX_QUEUED_REQUESTS = 64
"""Log and exec requests that may be queued for one agent."""
DIFF_ENTRIES = 32
"""A diff of up to this many entries is sent as a diff, even if the full set is shorter."""


class Session:
    """The manager's side of one agent's stream."""

    def __init__(
        self, node_id: str, role: NodeRole.ValueType, tokens: TaskTokens | None = None
    ) -> None:
        self.node_id = node_id
        self._tokens = tokens
        self.scope = CancelScope()
        self.inventory: VolumeInventory | None = None
        """The latest one that the agent has sent."""
        self.routes_index = 0
        """The store index of the routes that the agent has installed."""
        self._sent_role = role
        self._sent_managers = Managers()
        self._sent_gossip = GossipAccess()
        self._sent_ca = CaUpdate()
        self._sent_offline = OfflinePolicy()
        self._absent: Sequence[AbsentNode] = ()
        self._history = SwarmHistory()
        self._offline_due = True
        self._sent: Assignments | None = None
        self._version = 0
        self._acknowledged = 0
        self._sent_acknowledged = 0
        self._requests: deque[ManagerMessage] = deque()
        self._refresh = True
        self._awaited = True
        """Whether the agent must acknowledge when its routes reflect the next update."""
        self._drained: list[str] = []
        """Drained tasks that the agent has not been notified of."""
        self._traffic: dict[str, TaskTraffic] = {}
        """The same for changes to the traffic of draining tasks, by task id."""
        self._changed: dict[str, None] = {}
        """Changed tasks of the node, for the incremental path when nothing else has changed."""
        self._changed_endpoints: set[str] = set()
        self._wake = asyncio.Event()

    def refresh(self, *, awaited: bool = False) -> None:
        """Schedule a full recomputation of the agent's state for when the stream is writable.

        With `awaited`, the agent acknowledges when its routes reflect the update.
        """
        self._refresh = True
        self._awaited |= awaited
        self._wake.set()

    def task_changed(self, task_id: str) -> None:
        """Schedule an update of one task for when the stream is writable."""
        self._changed[task_id] = None
        self._wake.set()

    def endpoints_changed(self, ids: Iterable[str], *, awaited: bool) -> None:
        """Schedule an update of these services' endpoints. `awaited` is as in `refresh`."""
        self._changed_endpoints.update(ids)
        self._awaited |= awaited
        self._wake.set()

    def set_peers(self, absent: Sequence[AbsentNode], history: SwarmHistory) -> None:
        self._absent = absent
        self._history = history
        self._offline_due = True
        self._wake.set()

    def holds(self, keys: Collection[tuple[str, str]]) -> bool:
        """Return whether the agent may hold one of these (table, id) keys."""
        return self._sent is None or not self._sent.keys().isdisjoint(keys)

    def notify_drained(self, task_id: str) -> None:
        """Notify the agent that one of its stopping tasks no longer receives new requests."""
        self._drained.append(task_id)
        self._wake.set()

    def notify_traffic(self, traffic: TaskTraffic) -> None:
        """Notify the agent of what the routers still have open to one of its tasks."""
        self._traffic[traffic.task_id] = traffic
        self._wake.set()

    def acknowledge(self, sequence: int) -> None:
        """Notify the agent that its reports up to this sequence number are stored."""
        self._acknowledged = max(self._acknowledged, sequence)
        self._wake.set()

    def send_request(self, request: ManagerMessage) -> None:
        """Queue a request, such as for logs or exec.

        Raises:
            Unavailable: the queue is full.
        """
        if len(self._requests) >= MAX_QUEUED_REQUESTS:
            raise Unavailable(
                f"node {self.node_id} is overloaded: "
                f"{MAX_QUEUED_REQUESTS} requests are queued for it",
                remedy="try again when fewer logs are followed",
            )
        self._requests.append(request)
        self._wake.set()

    async def write(
        self,
        view: View,
        balancers: Balancers,
        managers: Callable[[], list[str]],
        send: Send,
    ) -> None:
        """Send pending messages for as long as the stream is open.

        `view` and `balancers` are live: each message is built from their state at that moment.
        """
        while True:
            for message in self.pending_messages(view, balancers, managers):
                await send(message)
            await self._wake.wait()
            self._wake.clear()

    def pending_messages(
        self, view: View, balancers: Balancers, managers: Callable[[], list[str]]
    ) -> Iterator[ManagerMessage]:
        """Yield the pending messages. Each counts as sent once it is yielded."""
        if (self._changed or self._changed_endpoints) and not self._refresh:
            yield from self._additions(view, balancers)
        if self._refresh:
            self._refresh = False
            self._changed.clear()
            self._changed_endpoints.clear()
            yield from self._assignments(view, balancers)
            yield from self._managers(managers(), view)
            yield from self._role(view.nodes.find(self.node_id))
            yield from self._gossip(view)
            yield from self._ca(view)
            self._offline_due = True
        if self._offline_due:
            self._offline_due = False
            yield from self._offline(view)
        if self._drained or self._traffic:
            left = LeftTasks(ids=self._drained, traffic=self._traffic.values())
            self._drained, self._traffic = [], {}
            yield ManagerMessage(left=left)
        if self._acknowledged > self._sent_acknowledged:
            self._sent_acknowledged = self._acknowledged
            yield ManagerMessage(acknowledged=StatusAck(sequence=self._acknowledged))
        while self._requests:
            yield self._requests.popleft()

    def _assignments(self, view: View, balancers: Balancers) -> Iterator[ManagerMessage]:
        before, current = self._sent, assignments_for(self.node_id, view, balancers, self._tokens)
        self._sent = current
        index = balancers.index if self._awaited else 0
        self._awaited = False
        message = ManagerMessage()
        diff = None if before is None else diff_assignments(before, current, self._version, message)
        if before is not None and diff is None:
            if not index:
                return
            diff = message.diff
        self._version += 1
        if diff is None or len(diff.changed) + len(diff.removed) > max(len(current), DIFF_ENTRIES):
            full_set(current, self._version, message).routes_index = index
            self._sent_offline = offline_policy(view, self.node_id, self._absent, self._history)
            message.assignments.offline.CopyFrom(self._sent_offline)
        else:
            diff.routes_index = index
        yield message

    def _additions(self, view: View, balancers: Balancers) -> Iterator[ManagerMessage]:
        """Yield a diff for added or changed tasks and for endpoints, or schedule a refresh."""
        tasks = [view.tasks.find(task_id) for task_id in self._changed]
        if self._sent is None or not only_adds(self.node_id, tasks):
            self._refresh = True
            return
        message = ManagerMessage()
        diff = message.diff
        if tasks:
            add_tasks(self._sent, tasks, view, balancers, diff, self._tokens)
        update_endpoints(self._sent, sorted(self._changed_endpoints), balancers, diff)
        self._changed.clear()
        self._changed_endpoints.clear()
        diff.routes_index = balancers.index if self._awaited else 0
        self._awaited = False
        if diff.changed or diff.removed or diff.routes_index:
            diff.applies_to, diff.results_in = self._version, self._version + 1
            self._version += 1
            yield message

    def _offline(self, view: View) -> Iterator[ManagerMessage]:
        policy = offline_policy(view, self.node_id, self._absent, self._history)
        if policy != self._sent_offline:
            self._sent_offline, self._version = policy, self._version + 1
            diff = AssignmentDiff(
                applies_to=self._version - 1, results_in=self._version, offline=policy
            )
            yield ManagerMessage(diff=diff)

    def _managers(self, addresses: list[str], view: View) -> Iterator[ManagerMessage]:
        statuses = (node.manager for node in view.nodes.by("manager", "yes"))
        kubernetes = {status.api_address: status.kubernetes_address for status in statuses}
        managers = Managers(
            api_addresses=addresses,
            kubernetes_addresses=filter(None, map(kubernetes.get, addresses)),
        )
        if managers != self._sent_managers:
            self._sent_managers = managers
            yield ManagerMessage(managers=managers)

    def _gossip(self, view: View) -> Iterator[ManagerMessage]:
        """Yield changed gossip settings. Address changes are not sent: gossip spreads them."""
        access = gossip_access_of(view)
        if access is None or access == self._sent_gossip:
            return
        self._sent_gossip = access
        message = ManagerMessage(gossip=access)
        message.gossip.addresses.extend(seed_addresses(self.node_id, view))
        yield message

    def _ca(self, view: View) -> Iterator[ManagerMessage]:
        for update in map(update_for_nodes, view.clusters):
            if update is not None and update != self._sent_ca:
                self._sent_ca = update
                yield ManagerMessage(ca=update)

    def _role(self, node: Node | None) -> Iterator[ManagerMessage]:
        role = NODE_ROLE_UNSPECIFIED if node is None else effective_role(node)
        if role not in {NODE_ROLE_UNSPECIFIED, self._sent_role}:
            self._sent_role = role
            yield ManagerMessage(role=role)


def effective_role(node: Node) -> NodeRole.ValueType:
    """Return the role that a node's certificate should have now.

    A demoted manager keeps the manager role until it has left the quorum.
    """
    is_demoted = node.spec.role == NODE_ROLE_WORKER and node.HasField("manager")
    return NODE_ROLE_MANAGER if is_demoted else node.spec.role
