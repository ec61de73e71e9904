"""Keeps a second host with a node's identity, such as a cloned disk, out of the node's session.

A host at the recorded address is admitted at once. Any other host waits while the first one is, or
may be about to be, connected. If the first one still sends messages after a heartbeat timeout, the
node has not moved: both hosts run, and the second one is refused until its daemon restarts.
"""

from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.node import DUPLICATE_NODE
from swarmpy.errors import Unavailable, WrongState
from swarmpy.manager.auth.permission import require_node
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.dispatcher_pb2 import Hello
from swarmpy.pb.objects_pb2 import Node, NodeFault
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.peer import Peer

FORGET_AFTER_S: Final = 30.0
"""A refused agent tries again every few seconds, so after this long it has been stopped."""


@dataclass(slots=True)
class Host:
    """A host that has asked for a node's session."""

    address: str
    """The advertised address. A clone may still advertise that of the original."""
    has_address: bool
    source: str = ""
    first_seen_s: float = 0.0
    last_seen_s: float = 0.0
    is_connected: bool = False
    is_duplicate: bool = False
    was_told: bool = False
    """Its daemon knows that it is a duplicate, until it restarts."""

    def is_same(self, other: Host) -> bool:
        return (self.address, self.source) == (other.address, other.source)


class Duplicates:
    """One leader's record of the admitted and the refused host of each node."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx
        self._admitted: dict[str, Host] = {}
        self._refused: dict[str, Host] = {}
        self._started_s = ctx.clock.monotonic()

    def admit(self, peer: Peer, hello: Hello) -> Host:
        """Return the host, which the caller keeps up to date during its session.

        Raises:
            Unavailable: it is not known yet whether the node has moved.
            WrongState: the host is a duplicate. Both have DUPLICATE_NODE in `fields["reason"]`.
        """
        node, now_s = self._ctx.store.view.nodes.get(peer.node_id), self._ctx.clock.monotonic()
        has_address = hello.address not in hello.description.missing_addresses
        host = Host(hello.address, has_address, peer.source, now_s, now_s)
        host.was_told = hello.is_duplicate
        earlier = self._refused_host(node.id)
        if not hello.is_duplicate and self._may_connect(node, host, hello.manager.raft_address):
            if earlier is not None and (not earlier.is_duplicate or earlier.is_same(host)):
                del self._refused[node.id]
            self._admitted[node.id] = host
            return host
        if earlier is not None and (host.was_told or not earlier.was_told):  # it has not restarted
            host.first_seen_s = earlier.first_seen_s
        first = self.connected_host(node.id)
        is_certain = host.was_told or (
            first is not None and first.last_seen_s > host.first_seen_s + self._timeout_s
        )
        host.is_duplicate = is_certain or (earlier is not None and earlier.is_duplicate)
        self._refused[node.id] = host
        if not is_certain:
            raise _running_elsewhere(node)
        fault = _fault(node, host)
        raise WrongState(fault.cause, remedy=fault.remedy, fields={"reason": DUPLICATE_NODE})

    def require_not_refused(self, peer: Peer) -> None:
        """Raise Unavailable for a call from the host that was last refused the node's session.

        Other sources pass, because a host can have several, and may call before it has a session.
        """
        refused, admitted = self._refused_host(peer.node_id), self._admitted.get(peer.node_id)
        is_refused = refused is not None and peer.source == refused.source
        if is_refused and peer.source not in {"", admitted.source if admitted else ""}:
            raise _running_elsewhere(require_node(self._ctx.store.view, peer))

    def connected_host(self, node_id: str) -> Host | None:
        """Return the host that has the node's session, unless it has stopped sending."""
        host, now_s = self._admitted.get(node_id), self._ctx.clock.monotonic()
        is_live = host and host.is_connected and now_s - host.last_seen_s < self._timeout_s
        return host if is_live else None

    def faults(self, node: Node) -> list[NodeFault]:
        """Return the fault while a duplicate runs. A new leader first keeps the stored one."""
        if (host := self._refused_host(node.id)) is not None and host.is_duplicate:
            return [_fault(node, host)]
        is_new = self._ctx.clock.monotonic() - self._started_s < FORGET_AFTER_S
        return [one for one in node.status.faults if is_new and one.reason == DUPLICATE_NODE]

    @property
    def _timeout_s(self) -> float:
        return self._ctx.heartbeat_s * self._ctx.settings.missed_heartbeats

    def _refused_host(self, node_id: str) -> Host | None:
        host, now_s = self._refused.get(node_id), self._ctx.clock.monotonic()
        return host if host and now_s - host.last_seen_s < FORGET_AFTER_S else None

    def _may_connect(self, node: Node, host: Host, raft_address: str) -> bool:
        address, first = node.status.address, self.connected_host(node.id)
        had_address = address not in node.description.missing_addresses
        if host.address == address and host.has_address and not had_address:
            return True  # the original replaces a clone that connected before it
        if host.source == address and self._ctx.consensus.members() == {node.id: raft_address}:
            return True  # the only manager's own agent, whose address may be on a placeholder
        is_same = host.address == address and host.has_address == had_address
        if first is not None:
            return is_same and host.source == first.source
        last = self._admitted.get(node.id)
        has_stopped = last and not last.is_connected and not node.status.restart_announced_ms
        is_voter = host.has_address and self._ctx.consensus.members().get(node.id) == raft_address
        return is_same or has_stopped or is_voter or node.status.state != NODE_STATE_READY


def require_address(node: Node, address: str) -> None:
    """Raise Unavailable if a caller names an advertised address that is not the node's."""
    if address not in {"", node.status.address}:
        raise _running_elsewhere(node)


def _running_elsewhere(node: Node) -> Unavailable:
    message = f"this node may still be running at {node.status.address}"
    return Unavailable(message, fields={"reason": DUPLICATE_NODE})


def _fault(node: Node, duplicate: Host) -> NodeFault:
    first, second = node.status.address, duplicate.address
    if second == first:
        second = duplicate.source or "another address"
    return NodeFault(
        reason=DUPLICATE_NODE,
        cause=f"two hosts have this node's identity, as after cloning a disk: the one at {first} "
        f"runs its tasks, and the one at {second} is refused",
        remedy="keep the original, which has the data: it is the refused one if the copy started "
        f"while it was down. To keep {second}, shut down the other host, and run swarmpy restart "
        f"on {second}. To keep {first}, on the host at {second}, run swarmpy leave --force and "
        "join again",
    )
