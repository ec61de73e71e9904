"""Selects the context or address that a client connects to if none is given."""

import os
from typing import TYPE_CHECKING

from swarmpy.client.transport.targets import (
    DEFAULT_CONTEXT,
    LocalSocket,
    Managers,
    SshManagers,
    contexts_file,
    resolve,
)

if TYPE_CHECKING:
    from swarmpy.client.transport.contexts import Context


def selected_context(name: str | None = None) -> Context | None:
    """Return the context to connect to, or None for the default one.

    The order of precedence is `name`, SWARMPY_HOST, SWARMPY_CONTEXT and the current context.

    Raises:
        NotFound: the context does not exist.
        InvalidInput: the file of contexts is unreadable.
    """
    if not name:
        if os.environ.get("SWARMPY_HOST", "").strip():
            return None
        name = os.environ.get("SWARMPY_CONTEXT", "")
    if name == DEFAULT_CONTEXT or not (name or os.path.exists(contexts_file())):  # noqa: PTH110
        return None
    from swarmpy.client.transport import contexts  # noqa: PLC0415  users without contexts do not load it

    stored = contexts.load()
    name = name or stored.current
    return None if name == DEFAULT_CONTEXT else stored.get(name)


def selected_target() -> LocalSocket | Managers | SshManagers:
    """Return what `Client.connect()` connects to. Raises as `selected_context` and `resolve`."""
    context = selected_context()
    return context.target if context else resolve(None)
