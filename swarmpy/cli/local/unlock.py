"""`swarmpy unlock`: opens a node that waits for its key.

What people are asked for, by the kind of lock.
"""

from __future__ import annotations

from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import verb
from swarmpy.cli.local.socket import socket_here
from swarmpy.cli.output import render
from swarmpy.cli.output.prompts import ask
from swarmpy.client.local import LocalClient
from swarmpy.errors import WrongState
from swarmpy.pb.local_pb2 import (
    LOCK_KIND_NODE_KEY,
    LOCK_KIND_NONE,
    LOCK_KIND_PASSPHRASE,
    LOCK_KIND_UNLOCK_KEY,
    LockKind,
)

WANTED = {
    LOCK_KIND_UNLOCK_KEY: "unlock key of the swarm",
    LOCK_KIND_PASSPHRASE: "passphrase of this node",
    LOCK_KIND_NODE_KEY: "key of this node",
}


def ask_for(kind: LockKind.ValueType) -> str:
    """Return what was typed. Raises InvalidInput when it is nothing."""
    return ask(WANTED[kind])


app = verb()


@app.command()
def unlock(state_dir: StateDirOption = None) -> None:
    """Open this machine's locked node. The key is typed, or comes on stdin: a line for each."""
    local = LocalClient(socket_here(state_dir))
    kind = local.lock()
    if kind == LOCK_KIND_NONE:
        raise WrongState("this node is not locked", remedy="swarmpy node ls shows how it is")
    while kind != LOCK_KIND_NONE:
        local.unlock(ask_for(kind))
        kind = local.next_lock(kind)
    render.say("✔ this node is unlocked")
