"""`swarmpy unlock`: unlocks the local node, prompting for each key that it needs."""

from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.locate import local_socket_path, local_state_dir
from swarmpy.cli.output import render
from swarmpy.cli.output.prompts import prompt_secret
from swarmpy.client.transport.local import LocalClient
from swarmpy.errors import WrongState
from swarmpy.pb.local_pb2 import (
    LOCK_KIND_NODE_KEY,
    LOCK_KIND_NONE,
    LOCK_KIND_PASSPHRASE,
    LOCK_KIND_UNLOCK_KEY,
    LockKind,
)

KEY_LABELS = {
    LOCK_KIND_UNLOCK_KEY: "swarm unlock key",
    LOCK_KIND_PASSPHRASE: "node passphrase",
    LOCK_KIND_NODE_KEY: "node key",
}


def prompt_for_key(kind: LockKind.ValueType) -> str:
    """Prompt for the key of this lock. Raises InvalidInput if the input is empty."""
    return prompt_secret(KEY_LABELS[kind])


app = command_app()


@app.command()
def unlock(state_dir: StateDirOption = None) -> None:
    """Unlock the local node.

    Keys are prompted for on a terminal, or read from stdin, one per line.
    """
    from swarmpy.daemon.lifecycle import leases  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon.settings import default_state_dir  # noqa: PLC0415

    local = LocalClient(local_socket_path(state_dir))
    kind = local.lock()
    if kind == LOCK_KIND_NONE:
        raise WrongState("this node is not locked", remedy="check its status with swarmpy node ls")
    # `swarmpy upgrade` shows the output of this command, but not that of `swarmpy restart`.
    directory = local_state_dir(state_dir, default_state_dir())
    if kind != LOCK_KIND_UNLOCK_KEY and leases.holds_leases(directory):  # autolock stops no renewal
        render.warn(leases.NOT_RELEASED)
    while kind != LOCK_KIND_NONE:
        local.unlock(prompt_for_key(kind))
        kind = local.next_lock(kind)
    render.echo("✔ this node is unlocked")
