"""Says which swarm a command is about to change, and applies the project's `x-swarmpy.context`."""

import os

from swarmpy.cli.default_file import default_file
from swarmpy.cli.output import render
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.targets import DEFAULT_CONTEXT, contexts_file
from swarmpy.errors import InvalidInput


def show_context() -> str:
    """Return the name of the selected context, and print it if the user has any others."""
    context = selected_context()
    name = context.name if context else DEFAULT_CONTEXT
    if os.path.lexists(contexts_file()):
        address = "" if context else os.environ.get("SWARMPY_HOST", "").strip()
        render.note(f"context: {name} ({address})" if address else f"context: {name}")
    return name


def check_context(*stacks: str) -> None:
    """Print the context of a command that changes these stacks without loading a Compose file.

    Raises:
        InvalidInput: one of them is this directory's project, which names other contexts.
    """
    context = show_context()
    if not stacks or not (paths := default_file()):
        return
    from swarmpy.client.deploy.deployment import require_context  # noqa: PLC0415
    from swarmpy.manifest.load import declared_contexts, stack_name  # noqa: PLC0415

    try:
        stack = stack_name(paths, os.environ)
        allowed = declared_contexts(paths, stack, os.environ)
    except InvalidInput:  # a broken file must not prevent a rollback
        return
    if stack in stacks:
        require_context(stack, context, allowed)
