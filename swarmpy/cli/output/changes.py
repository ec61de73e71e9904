"""Prints the object and field changes of a plan or deployment."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.cli.output import render
from swarmpy.cli.output.messages import escape_controls
from swarmpy.core.stack.masking import masked
from swarmpy.pb.control_pb2 import StackChange

SIGNS = {"created": "+", "updated": "~", "removed": "-"}


def show_changes(changes: Iterable[StackChange], *, show_values: bool) -> bool:
    """Print the changes and return whether there are any."""
    found = [change for change in changes if change.action in SIGNS]
    for change in found:
        render.echo(f"{SIGNS[change.action]} {change.kind} {change.name}")
        for field in change.fields if show_values else map(masked, change.fields):
            before, after = field.before or "nothing", field.after or "nothing"
            render.echo(escape_controls(f"    {field.field}: {before} -> {after}"))
    note_deferred(found)
    return bool(found)


def note_deferred(changes: Iterable[StackChange]) -> None:
    """Print which removals wait for the deployment to succeed."""
    if names := [f"{change.kind} {change.name}" for change in changes if change.deferred]:
        render.note(f"removed only when the deployment has succeeded: {', '.join(names)}")
