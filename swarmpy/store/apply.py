"""Applies one transaction to the tables atomically, or drops it if it is stale."""

from collections.abc import Iterable, Iterator
from copy import deepcopy
from functools import partial
from itertools import groupby, repeat
from operator import attrgetter
from typing import Any, NamedTuple

from swarmpy.pb.transaction_pb2 import RowVersion, Transaction
from swarmpy.store.table import Table
from swarmpy.store.tables import rows_in
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange

EVENTS_KEPT = 1000
"""Maximum size of the events table. The oldest events are removed first."""

_ID = attrgetter("id")
_as_change = partial(tuple.__new__, RowChange)
"""Same as `RowChange._make`, but avoids a Python-level call per row."""


class TableChanges(NamedTuple):
    """A transaction's rows for one table, which are either all written or all removed."""

    table: Table[Any]
    rows: dict[str, Any]
    """By id. A removed row is represented by its `RowVersion`."""
    before: list[Any]
    """The currently stored version of each row, or None."""
    removes: bool


def prepare_changes(view: View, transaction: Transaction) -> list[TableChanges] | RowVersion:
    """Return a transaction's changes grouped by table, or the first row whose version is stale."""
    for check in transaction.checks:
        if _version(view.table(check.table).find(check.id)) != check.version:
            return check
    runs = []
    for name, named, removes in _grouped(transaction):
        table, rows = view.table(name), dict(zip(map(_ID, named), named, strict=True))
        before = list(map(table.find, rows))
        for row, old in zip(rows.values(), before, strict=True):
            if row.version != _version(old):
                return RowVersion(table=name, id=row.id, version=row.version)
        runs.append(TableChanges(table, rows, before, removes))
    return runs


def _grouped(transaction: Transaction) -> Iterator[tuple[str, list[Any], bool]]:
    for name, rows in rows_in(transaction.changes):
        # A row keeps the memory of its whole parsed transaction, and an event outlives the others.
        yield name, list(map(deepcopy, rows)) if name == "events" else rows, False
    for name, removed in groupby(transaction.changes.removed[:], attrgetter("table")):
        yield name, list(removed), True


def apply_changes(
    view: View, index: int, now_ms: int, runs: Iterable[TableChanges]
) -> tuple[RowChange, ...]:
    """Apply changes that are not stale. Return them, plus the removals of expired events."""
    changes: list[RowChange] = []
    for table, rows, before, removes in runs:
        name = table.schema.name
        if removes:
            changes += [RowChange(name, row_id, table.drop(row_id), None) for row_id in rows]
            continue
        for row, old in zip(rows.values(), before, strict=True):
            row.version = index
            row.updated_at_ms = now_ms
            row.created_at_ms = now_ms if old is None else old.created_at_ms
        table.put_all(rows)
        changes += map(_as_change, zip(repeat(name), rows, before, rows.values()))
    return (*changes, *_prune_events(view))


def _prune_events(view: View) -> list[RowChange]:
    surplus = len(view.events) - EVENTS_KEPT
    if surplus <= 0:
        return []
    oldest = [event for event, _ in zip(view.events, range(surplus), strict=False)]
    return [RowChange("events", event.id, view.events.drop(event.id), None) for event in oldest]


def _version(row: Any) -> int:
    return 0 if row is None else row.version
