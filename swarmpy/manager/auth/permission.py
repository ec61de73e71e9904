"""Checks callers by role: the control API is for managers, and the dispatcher for member nodes."""

from swarmpy.errors import PermissionDenied
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.rpc.peer import Peer
from swarmpy.store.view import View


def require_control(view: View, peer: Peer) -> None:
    """Allow local callers, accounts and current managers.

    The stored role is checked too, because a demoted manager's certificate stays valid for a while.
    Accounts are authorized later, by the leader.

    Raises:
        PermissionDenied: the caller is none of these.
    """
    if peer.local or peer.account_id:
        return
    node = view.nodes.find(peer.node_id)
    if peer.is_manager and node is not None and node.spec.role == NODE_ROLE_MANAGER:
        return
    raise PermissionDenied(
        "a worker's certificate does not grant access to the control API",
        remedy="use a manager's socket, or promote this node: swarmpy node promote NODE",
    )


def require_manager(view: View, peer: Peer) -> Node:
    """Return the calling manager's node. Raises PermissionDenied."""
    node = require_node(view, peer)
    if not peer.is_manager or node.spec.role != NODE_ROLE_MANAGER:
        raise PermissionDenied(
            f"node {node.id} is not a manager",
            remedy="promote it: swarmpy node promote " + node.id,
        )
    return node


def require_node(view: View, peer: Peer) -> Node:
    """Return the calling node.

    Raises:
        PermissionDenied: the caller has no node certificate, or was removed from the swarm.
    """
    if not peer.node_id:
        raise PermissionDenied("this call requires a node certificate")
    return require_member(view, peer.node_id)


def require_member(view: View, node_id: str) -> Node:
    """Return a node. Raises PermissionDenied if it was removed from the swarm."""
    node = view.nodes.find(node_id)
    if node is None:
        raise PermissionDenied(
            f"node {node_id} is no longer a member of this swarm",
            remedy="add its host again with swarmpy machine add --replace NODE USER@HOST; or run "
            "swarmpy leave --force there, which deletes its swarm state, then swarmpy join with a "
            "new token",
        )
    return node
