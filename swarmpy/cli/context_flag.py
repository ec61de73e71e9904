"""Applies the global --context flag, and keeps it away from the commands that act on this host."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from swarmpy.errors import InvalidInput, WrongState

HOST_COMMANDS = frozenset(
    {
        *("init", "join", "rejoin", "leave", "start", "stop", "restart", "unlock", "restore"),
        *("daemon", "dev", "doctor", "upgrade", "uninstall"),
    }
)
"""They never use a context, and need Linux."""
_MACHINE_COMMANDS = {"init": "init", "join": "add", "leave": "rm", "upgrade": "upgrade"}


def check_host_command(words: Sequence[str], context: str | None) -> None:
    """Refuse a command that acts on this host if the user must have meant another one.

    Raises:
        InvalidInput: --context names a context.
        WrongState: this host does not run Linux.
    """
    name = words[1] if words[0] == "swarm" and len(words) > 1 else words[0]
    if name not in HOST_COMMANDS:
        return
    remedy = "run it on the node's own host"
    if name in _MACHINE_COMMANDS:
        remedy += f", or use swarmpy machine {_MACHINE_COMMANDS[name]}"
    if context not in {None, "default"}:
        raise InvalidInput(
            f"swarmpy {name} acts on this host, so it cannot be used with --context", remedy=remedy
        )
    if sys.platform != "linux":
        raise WrongState(f"swarmpy {name} acts on this host, and nodes need Linux", remedy=remedy)


@contextmanager
def use_context(name: str) -> Iterator[None]:
    """Make every connection in the block use this context, whatever the environment selects.

    Raises:
        InvalidInput: the name is empty, as with an unset shell variable.
    """
    if not name:
        raise InvalidInput("--context is empty: expected a name", remedy="swarmpy context ls")
    hidden = () if name == "default" else ("SWARMPY_HOST", "SWARMPY_IDENTITY")
    before = {key: os.environ.pop(key, None) for key in (*hidden, "SWARMPY_CONTEXT")}
    os.environ["SWARMPY_CONTEXT"] = name
    try:
        yield
    finally:
        os.environ.pop("SWARMPY_CONTEXT", None)
        os.environ.update({key: value for key, value in before.items() if value is not None})
