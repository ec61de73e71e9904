"""Where the daemon of this very machine listens.

Which of the nodes is the one that the commands speak with.
"""

from __future__ import annotations

from pathlib import Path

from swarmpy.client.address import LocalSocket, resolve
from swarmpy.client.identity import read_stored_identity
from swarmpy.daemon.settings import default_state_dir, is_member, load
from swarmpy.errors import InvalidInput
from swarmpy.raft.storage.disk import LocalDisk


def node_id_here() -> str:
    """Return the id of this machine's node; "" when the commands speak with another machine."""
    where = resolve(None)
    if not isinstance(where, LocalSocket):
        return ""
    beside = where.path.parent
    return _node_id(beside) or _node_id(default_state_dir())


def _node_id(directory: Path) -> str:
    try:
        return read_stored_identity(directory).node_id
    except InvalidInput:
        return ""


def socket_here(state_dir: Path | None) -> Path:
    """Return the socket of the node in `state_dir`; without one, what SWARMPY_HOST names.

    Raises:
        InvalidInput: SWARMPY_HOST names another machine.
        WrongState: no node lives in `state_dir`.
    """
    if state_dir is not None:
        return load(state_dir.absolute(), LocalDisk()).socket_path
    where = resolve(None)
    if not isinstance(where, LocalSocket):
        raise InvalidInput(
            "this can be done only on the node's own machine, and SWARMPY_HOST names another",
            remedy="run it there, or unset SWARMPY_HOST",
        )
    return where.path


def state_dir_here(state_dir: Path | None, default: Path) -> Path:
    """Return where the node of this machine lives: beside its socket, unless that is said."""
    if state_dir is not None:
        return state_dir.absolute()
    beside = socket_here(None).parent
    return beside if is_member(beside) else default
