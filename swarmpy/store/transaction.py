"""One transaction in the making: reads go to the view, writes to copies."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from swarmpy.errors import NotFound
from swarmpy.pb import objects_pb2 as pb
from swarmpy.pb.transaction_pb2 import RowVersion, Transaction
from swarmpy.store.places import Places
from swarmpy.store.table import Table
from swarmpy.store.tables import BY_NAME, Row
from swarmpy.store.view import View
from swarmpy.store.wire import change_bytes

M = TypeVar("M", bound=Row)

FULL_BYTES = 500_000
"""A third of what the log takes as one entry: the last step, and what edits add, must fit too."""


@dataclass(slots=True)
class Draft:
    """What all tables of one transaction share."""

    checks: dict[tuple[str, str], int] = field(default_factory=dict)
    size_bytes: int = 0
    """Of its rows, as they were before any edit, and what was reserved."""
    unmeasured: list[Row] = field(default_factory=list)
    """New rows that are not counted yet: to measure one is to write it out, and few ask."""


class TableEditor(Generic[M]):
    """Collects one transaction's changes to one table. What it reads includes them."""

    def __init__(self, table: Table[M], draft: Draft) -> None:
        self._table = table
        self._draft = draft
        self._before: dict[str, Any] = {}
        """The rows that are edited or removed, as they are stored."""
        self._changed: dict[str, Any] = {}
        """What rows are to be; None for those that are removed."""

    @property
    def has_changes(self) -> bool:
        return bool(self._changed)

    def find(self, row_id: str) -> M | None:
        """Return the row as this transaction leaves it, or None."""
        if row_id in self._changed:
            return self._changed[row_id]  # type: ignore[no-any-return]
        return self._table.find(row_id)

    def create(self, row: M) -> M:
        """Add a new row, with its id filled in, and return it: it is the transaction's now."""
        row_id = row.id
        assert row_id, "a row needs an id before it is created"
        assert row.version == 0, f"{self._table.kind} {row_id} is not new"
        there = row_id in self._changed or row_id in self._table
        assert not there, f"{self._table.kind} {row_id} exists"
        self._changed[row_id] = row
        self._draft.unmeasured.append(row)
        return row

    def edit(self, row_id: str) -> AbstractContextManager[M]:
        """Give a copy to change to a block; it is committed with the transaction.

        Raises:
            NotFound: nothing has this id, or no more in this transaction.
        """
        if row_id not in self._changed:
            before = self._before[row_id] = self._table.get(row_id)
            data = before.SerializeToString()
            self._changed[row_id] = before.FromString(data)
            self._draft.size_bytes += len(data)
        return nullcontext(self._present(row_id))

    def delete(self, row_id: str) -> None:
        """Remove a row. Raises NotFound when it is not there."""
        row = self._present(row_id)
        if row.version:
            self._changed[row_id] = None
            self._before.setdefault(row_id, row)
        else:
            del self._changed[row_id]

    def check(self, row_id: str) -> None:
        """Drop the transaction if this row changes, appears or goes before it is applied."""
        row = self._table.find(row_id)
        self._draft.checks[self._table.schema.name, row_id] = 0 if row is None else row.version

    def changes(self) -> Iterator[bytes]:
        """Yield what was asked for as parts of a transaction; a row edited in vain is none."""
        schema, number = self._table.schema, Transaction.CHANGES_FIELD_NUMBER
        for row_id, row in self._changed.items():
            if row is None:
                seen = RowVersion(
                    table=schema.name, id=row_id, version=self._before[row_id].version
                )
                yield change_bytes(number, "removed", seen)
            elif row_id not in self._before or row != self._before[row_id]:
                yield change_bytes(number, schema.field, row)

    def written(self) -> list[tuple[M | None, M]]:
        """Return (stored row or None, new row) for each row that is created or edited."""
        rows = self._changed.items()
        return [(self._before.get(row_id), row) for row_id, row in rows if row is not None]

    def places(self) -> Places:
        """Return where readers of the table find what this transaction changes."""
        rows = [*self._before.values(), *filter(None, self._changed.values())]
        return Places(self._table.schema, self._changed, rows)

    def _present(self, row_id: str) -> M:
        """Return the row as `find` does. Raises NotFound instead of None."""
        row = self.find(row_id)
        if row is None:
            raise NotFound.named(self._table.kind, row_id)
        return row


class Editor:
    """One transaction: read `view`, write through the tables."""

    clusters: TableEditor[pb.Cluster]
    nodes: TableEditor[pb.Node]
    services: TableEditor[pb.Service]
    revisions: TableEditor[pb.Revision]
    cron_jobs: TableEditor[pb.CronJob]
    tasks: TableEditor[pb.Task]
    networks: TableEditor[pb.Network]
    load_balancers: TableEditor[pb.LoadBalancer]
    routes: TableEditor[pb.Route]
    network_policies: TableEditor[pb.NetworkPolicy]
    accounts: TableEditor[pb.Account]
    roles: TableEditor[pb.Role]
    role_bindings: TableEditor[pb.RoleBinding]
    certificates: TableEditor[pb.Certificate]
    configs: TableEditor[pb.Config]
    secrets: TableEditor[pb.Secret]
    volumes: TableEditor[pb.Volume]
    stacks: TableEditor[pb.Stack]
    stack_revisions: TableEditor[pb.StackRevision]
    registry_credentials: TableEditor[pb.RegistryCredential]
    join_tokens: TableEditor[pb.JoinToken]
    events: TableEditor[pb.Event]

    def __init__(self, view: View) -> None:
        self.view = view
        self._draft = Draft()

    @property
    def is_full(self) -> bool:
        """Whoever can leave the rest for another transaction must do so now."""
        while self._draft.unmeasured:
            self.reserve(self._draft.unmeasured.pop().ByteSize())
        return self._draft.size_bytes >= FULL_BYTES

    def reserve(self, size_bytes: int) -> None:
        """Count what an edit adds to a row, where that may be much."""
        self._draft.size_bytes += size_bytes

    def table(self, name: str) -> TableEditor[Any]:
        """Return the editor of the table called `name` in swarmpy/store/tables.py."""
        made: dict[str, TableEditor[Any]] = vars(self)
        if name not in made:
            made[name] = TableEditor(self.view.table(name), self._draft)
        return made[name]

    if not TYPE_CHECKING:  # which would let every name pass
        __getattr__ = table

    def entry(self, transaction_id: str, now_ms: int) -> bytes:
        """Return what was collected so far, as a `Transaction`; b"" when it changes nothing."""
        transaction = Transaction(
            id=transaction_id,
            proposed_at_ms=now_ms,
            checks=[
                RowVersion(table=table, id=row_id, version=version)
                for (table, row_id), version in self._draft.checks.items()
            ],
        )
        changes = b"".join(chain.from_iterable(editor.changes() for editor in self._changed()))
        return changes and transaction.SerializeToString() + changes

    def places(self) -> list[Places]:
        """Return where readers find what was collected so far."""
        return [editor.places() for editor in self._changed()]

    def _changed(self) -> list[TableEditor[Any]]:
        return [one for one in map(vars(self).get, BY_NAME) if one is not None and one.has_changes]
