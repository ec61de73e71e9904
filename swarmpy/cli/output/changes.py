"""Prints the object and field changes of a plan or deployment."""

import re
from collections.abc import Iterable, Sequence

from swarmpy.cli.output import render
from swarmpy.cli.output.messages import escape_controls
from swarmpy.cli.output.serialize import plain
from swarmpy.core.stack.masking import masked
from swarmpy.core.stack.spec_diff import moved_tag
from swarmpy.pb.control_pb2 import FieldChange, StackChange

SIGNS = {"created": "+", "updated": "~", "removed": "-"}
_INTERNAL_PREFIX = r"^((job\.)?task\.(containers\[.*?\]\.)?|replicated\.|endpoint\.(?=ports))"


def show_changes(changes: Iterable[StackChange], *, show_values: bool) -> bool:
    """Print the changes and return whether there are any."""
    found = [change for change in changes if change.action in SIGNS]
    for change in found:
        render.echo(f"{SIGNS[change.action]} {change.kind} {change.name}")
        for field in _shown_fields(change, show_values=show_values):
            before, after = field.before or "nothing", field.after or "nothing"
            why = " (the tag has moved)" if moved_tag(field) else ""
            render.echo(escape_controls(f"    {field.field}: {before} -> {after}{why}"))
    note_deferred(found)
    return bool(found)


def _shown_fields(change: StackChange, *, show_values: bool) -> Iterable[FieldChange]:
    return change.fields if show_values else map(masked, change.fields)


def show_deployed(changes: Sequence[StackChange], *, verbose: bool = False) -> None:
    """Print what a deployment has changed. A pipe and `verbose` get a line for every object."""
    if render.is_for_person() and not verbose:
        _show_summary(changes)
    else:
        _show_every_object(changes)
    note_deferred(changes)


def _show_summary(changes: Iterable[StackChange]) -> None:
    """Objects of one kind that change in the same way share a line."""
    groups: dict[tuple[str, str, str], list[str]] = {}
    for change in changes:
        if change.action != "unchanged":
            action = "removing" if change.deferred else change.action
            key = (action, change.kind, _workload_reasons(change))
            groups.setdefault(key, []).append(change.name)
    for (action, kind, why), names in groups.items():
        line = f"{action} {kind} {', '.join(names)}"
        render.echo(escape_controls(f"{line}: {why}" if why else line))
    if not groups:
        render.echo("no changes")


def _show_every_object(changes: Iterable[StackChange]) -> None:
    for change in changes:
        render.echo(f"{change.action:9} {change.kind} {change.name}")
        if why := _workload_reasons(change):
            render.note(f"    {change.name}: {why}")


def _workload_reasons(change: StackChange) -> str:
    return ", ".join(reasons(change)) if change.kind in {"service", "cron job"} else ""


def reasons(change: StackChange) -> list[str]:
    """Return why an object changes, without any value."""
    if change.action == "created":
        return []
    return list(dict.fromkeys(map(_reason, change.fields)))


def _reason(change: FieldChange) -> str:
    if image := moved_tag(change):
        return f"the tag {image} has moved"
    if change.field.startswith("digest["):
        return "image changed"
    if change.field in {"run", "state"}:
        return f"{change.before}, now {change.after}"
    path = re.sub(_INTERNAL_PREFIX, "", change.field)
    return f"{path.partition('[')[0]} changed"


def plain_change(change: StackChange, *, show_values: bool) -> dict[str, object]:
    fields = _shown_fields(change, show_values=show_values)
    return plain(change) | {"fields": list(map(plain, fields)), "reasons": reasons(change)}


def note_deferred(changes: Iterable[StackChange]) -> None:
    """Print which removals wait for the deployment to succeed."""
    if names := [f"{change.kind} {change.name}" for change in changes if change.deferred]:
        render.note(f"to be removed once the deployment has succeeded: {', '.join(names)}")
