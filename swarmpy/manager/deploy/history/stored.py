"""Reads the revisions of a stack, and adds one."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from swarmpy.core.release.history import expired, is_release, releases_in
from swarmpy.core.release.values import unapplied_variables
from swarmpy.pb.objects_pb2 import Stack, StackRevision
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def revisions_of(view: View, stack_id: str) -> list[StackRevision]:
    """Return a stack's revisions, oldest first. The last one says what should run."""
    return _oldest_first(view.stack_revisions.by("stack_id", stack_id))


def releases_of(view: View, stack_id: str) -> list[StackRevision]:
    """Return those that were deployed. Verdicts, rollbacks and pruning know no others."""
    return releases_in(revisions_of(view, stack_id))


def unapplied_in(view: View, stack_id: str, stored: Mapping[str, str]) -> list[str]:
    """Return the variables of a stack that run with another value than the stored one."""
    secrets = view.secrets.by("stack_id", stack_id)
    newest = revisions_of(view, stack_id)[-1:]
    return [name for row in newest for name in unapplied_variables(row, stored, secrets)]


def revisions_after(tx: Transaction, stack_id: str) -> list[StackRevision]:
    """Return `revisions_of` as a transaction leaves them."""
    return _oldest_first(rows_after(tx, "stack_revisions", "stack_id", stack_id))


def _oldest_first(revisions: Iterable[StackRevision]) -> list[StackRevision]:
    return sorted(revisions, key=lambda row: row.number)


def rows_after(tx: Transaction, table: str, field: str, value: str) -> list[Any]:
    """Return the rows with a value in an indexed field, as a transaction leaves them."""
    writer = tx.table(table)
    created = (new for old, new in writer.written() if old is None and getattr(new, field) == value)
    stored = (writer.find(row.id) for row in tx.view.table(table).by(field, value))
    return [*filter(None, stored), *created]


def add_revision(tx: Transaction, revision: StackRevision) -> None:
    """Give a revision the next number and store it. Older ones of its sort are deleted."""
    before = revisions_after(tx, revision.stack_id)
    revision.number = before[-1].number + 1 if before else 1
    revision.previous_release = max((row.number for row in releases_in(before)), default=0)
    tx.stack_revisions.create(revision)
    with tx.stacks.edit(revision.stack_id) as stack:
        stack.last_revision = revision.number
    old = [x for x in expired([*before, revision]) if is_release(x) == is_release(revision)]
    needed = _origins_in_use(tx.view, stack) | _pinned(tx.view, stack, before) if old else set()
    for row in old:
        if row.number not in needed:
            tx.stack_revisions.delete(row.id)


def _origins_in_use(view: View, stack: Stack) -> set[int]:
    """Return the revisions whose routes belong to a version that runs, or that can return."""
    return {
        row.stack_revision
        for service in view.services.by("stack_id", stack.id)
        for row in view.revisions.by("service_id", service.id)
    }


def _pinned(view: View, stack: Stack, revisions: Sequence[StackRevision]) -> set[int]:
    """Return the revisions that a restore point in one of the repositories needs."""
    pins = stack.revision_pins
    ids = {pin.revision_id for pin in pins if view.repositories.by("name", pin.repository)}
    pinned = [row for row in revisions if row.id in ids]
    # A point of release 0.6 has not pinned the revisions to which its services had returned.
    sources = {number for row in pinned for number in row.rollback.restored.values()}
    return sources | {row.number for row in pinned}
