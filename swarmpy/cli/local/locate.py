"""Locates the local node: its ID, daemon socket and state directory.

Listings import this module, so the daemon's modules are imported only where they are needed.
"""

from pathlib import Path

from swarmpy import SyncClient
from swarmpy.client.transport.address import selected_target
from swarmpy.client.transport.targets import LocalSocket, resolve
from swarmpy.errors import InvalidInput


def local_node_id() -> str:
    """Return the local node's ID; "" if there is none or the CLI targets a remote host."""
    target = selected_target()
    if not isinstance(target, LocalSocket):
        return ""
    from swarmpy.daemon.settings import default_state_dir  # noqa: PLC0415

    socket_dir = target.path.parent
    return _node_id(socket_dir) or _node_id(default_state_dir())


def resolve_self(client: SyncClient, node: str) -> str:
    """Return the local node's ID for "self", unless that is a hostname; otherwise `node`.

    Raises:
        InvalidInput: the CLI does not talk to a node on this host.
    """
    if node != "self" or any(row.description.hostname == node for row in client.visible_nodes()):
        return node
    if node_id := local_node_id():
        return node_id
    raise InvalidInput(
        "cannot resolve 'self': the command is not connected to a node on this host",
        remedy="give the node's ID or hostname; see swarmpy node ls",
    )


def _node_id(directory: Path) -> str:
    from swarmpy.client.transport.identity import read_stored_identity  # noqa: PLC0415

    try:
        return read_stored_identity(directory).node_id
    except InvalidInput:
        return ""


def local_socket_path(state_dir: Path | None) -> Path:
    """Return the socket of the node in `state_dir`, or else the one from SWARMPY_HOST.

    Raises:
        InvalidInput: SWARMPY_HOST points to a remote host.
        WrongState: `state_dir` contains no node.
    """
    if state_dir is not None:
        from swarmpy.daemon.settings import load  # noqa: PLC0415
        from swarmpy.raft.storage.disk import LocalDisk  # noqa: PLC0415

        return load(state_dir.absolute(), LocalDisk()).socket_path
    target = resolve(None)
    if not isinstance(target, LocalSocket):
        raise InvalidInput(
            "this command must run on the node's own host, but SWARMPY_HOST points to "
            "a remote host",
            remedy="run it on that host, or unset SWARMPY_HOST",
        )
    return target.path


def local_state_dir(state_dir: Path | None, default: Path) -> Path:
    """Return `state_dir` if given, else the socket's directory if it has a node, else `default`."""
    from swarmpy.daemon.settings import is_member  # noqa: PLC0415

    if state_dir is not None:
        return state_dir.absolute()
    socket_dir = local_socket_path(None).parent
    return socket_dir if is_member(socket_dir) else default
