"""A write transaction: reads go to the view, and writes go to copies of the rows."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Any

from swarmpy.errors import NotFound
from swarmpy.pb import objects_pb2 as pb
from swarmpy.pb.backups_pb2 import Repository
from swarmpy.pb.git_pb2 import GitSource
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.notifications_pb2 import Receiver
from swarmpy.pb.stack_variables_pb2 import StackVariables
from swarmpy.pb.transaction_pb2 import RowVersion
from swarmpy.pb.transaction_pb2 import Transaction as TransactionEntry
from swarmpy.store.read_write_sets import WriteSet
from swarmpy.store.table import Table
from swarmpy.store.tables import BY_NAME, Row
from swarmpy.store.view import View
from swarmpy.store.wire import change_bytes

_TABLE_NAMES = tuple(BY_NAME)
FULL_BYTES = 500_000
"""Keeps a controller's transactions short, so that they do not delay other writes."""


@dataclass(slots=True)
class Draft:
    """State shared by all tables of one transaction."""

    checks: dict[tuple[str, str], int] = field(default_factory=dict)
    size_bytes: int = 0
    """Size of its rows before any edits, plus reserved bytes."""
    unmeasured: list[Row] = field(default_factory=list)
    """New rows not yet in `size_bytes`. Measuring serializes a row, and few callers need it."""


class TableWriter[M: Row]:
    """Collects a transaction's changes to one table. Reads see those changes."""

    def __init__(self, table: Table[M], draft: Draft) -> None:
        self._table = table
        self._draft = draft
        self._before: dict[str, Any] = {}
        """The stored versions of the edited and removed rows."""
        self._changed: dict[str, Any] = {}
        """The new version of each row, or None if it is removed."""

    @property
    def has_changes(self) -> bool:
        return bool(self._changed)

    def find(self, row_id: str) -> M | None:
        """Return the row including this transaction's changes, or None."""
        if row_id in self._changed:
            return self._changed[row_id]  # type: ignore[no-any-return]
        return self._table.find(row_id)

    def create(self, row: M) -> M:
        """Add and return a new row, which must have an id. The transaction takes ownership."""
        row_id = row.id
        assert row_id, "a row needs an id before it is created"
        assert row.version == 0, f"{self._table.kind} {row_id} is not new"
        exists = row_id in self._changed or row_id in self._table
        assert not exists, f"{self._table.kind} {row_id} exists"
        self._changed[row_id] = row
        self._draft.unmeasured.append(row)
        return row

    def edit(self, row_id: str) -> AbstractContextManager[M]:
        """Return a context manager for a mutable copy that is committed with the transaction.

        Raises:
            NotFound: the row does not exist or was deleted in this transaction.
        """
        if row_id not in self._changed:
            before = self._before[row_id] = self._table.get(row_id)
            data = before.SerializeToString()
            self._changed[row_id] = before.FromString(data)
            self._draft.size_bytes += len(data)
        return nullcontext(self._require(row_id))

    def delete(self, row_id: str) -> None:
        """Remove a row. Raises NotFound if it does not exist."""
        row = self._require(row_id)
        if row.version:
            self._changed[row_id] = None
            self._before.setdefault(row_id, row)
        else:
            del self._changed[row_id]

    def check(self, row_id: str) -> None:
        """Make the transaction fail if this row is created, changed or removed before it."""
        row = self._table.find(row_id)
        self._draft.checks[self._table.schema.name, row_id] = 0 if row is None else row.version

    def changes(self) -> Iterator[bytes]:
        """Yield the serialized changes, skipping edits that changed nothing."""
        schema, number = self._table.schema, TransactionEntry.CHANGES_FIELD_NUMBER
        for row_id, row in self._changed.items():
            if row is None:
                removed = RowVersion(
                    table=schema.name, id=row_id, version=self._before[row_id].version
                )
                yield change_bytes(number, "removed", removed)
            elif row_id not in self._before or row != self._before[row_id]:
                yield change_bytes(number, schema.field, row)

    def written(self) -> list[tuple[M | None, M]]:
        """Return (stored row or None, new row) for each row that is created or edited."""
        rows = self._changed.items()
        return [(self._before.get(row_id), row) for row_id, row in rows if row is not None]

    def removed(self) -> list[M]:
        """Return the stored rows that are removed."""
        return [self._before[row_id] for row_id, row in self._changed.items() if row is None]

    def growth_bytes(self) -> int:
        """Return by how much the table's serialized size grows. Negative if it shrinks."""
        after: int = sum(row.ByteSize() for row in self._changed.values() if row is not None)
        before: int = sum(row.ByteSize() for row in self._before.values())
        return after - before

    def write_set(self) -> WriteSet:
        """Return the transaction's write set for this table."""
        rows = [*self._before.values(), *filter(None, self._changed.values())]
        return WriteSet(self._table.schema, self._changed, rows)

    def absorb(self, other: TableWriter[M]) -> None:
        """Add the changes that another transaction makes to other rows."""
        self._before.update(other._before)
        self._changed.update(other._changed)

    def _require(self, row_id: str) -> M:
        """Return the row as `find` does. Raises NotFound instead of None."""
        row = self.find(row_id)
        if row is None:
            raise NotFound.named(self._table.kind, row_id)
        return row


class Transaction:
    """A write transaction. Read through `view` and write through the table attributes."""

    clusters: TableWriter[pb.Cluster]
    nodes: TableWriter[pb.Node]
    services: TableWriter[pb.Service]
    revisions: TableWriter[pb.Revision]
    cron_jobs: TableWriter[pb.CronJob]
    tasks: TableWriter[pb.Task]
    networks: TableWriter[pb.Network]
    load_balancers: TableWriter[pb.LoadBalancer]
    routes: TableWriter[pb.Route]
    network_policies: TableWriter[pb.NetworkPolicy]
    accounts: TableWriter[pb.Account]
    roles: TableWriter[pb.Role]
    role_bindings: TableWriter[pb.RoleBinding]
    certificates: TableWriter[pb.Certificate]
    configs: TableWriter[pb.Config]
    secrets: TableWriter[pb.Secret]
    volumes: TableWriter[pb.Volume]
    stacks: TableWriter[pb.Stack]
    stack_revisions: TableWriter[pb.StackRevision]
    pushed_images: TableWriter[PushedImage]
    registry_credentials: TableWriter[pb.RegistryCredential]
    repositories: TableWriter[Repository]
    receivers: TableWriter[Receiver]
    git_sources: TableWriter[GitSource]
    stack_variables: TableWriter[StackVariables]
    kubernetes_objects: TableWriter[pb.KubernetesObject]
    join_tokens: TableWriter[pb.JoinToken]
    events: TableWriter[pb.Event]

    def __init__(self, view: View) -> None:
        self.view = view
        self._draft = Draft()

    @property
    def is_full(self) -> bool:
        """Whether the caller must leave the remaining changes to another transaction."""
        while self._draft.unmeasured:
            self.reserve(self._draft.unmeasured.pop().ByteSize())
        return self._draft.size_bytes >= FULL_BYTES

    def reserve(self, size_bytes: int) -> None:
        """Account for the bytes that an edit adds to a row, if they can be significant."""
        self._draft.size_bytes += size_bytes

    def table(self, name: str) -> TableWriter[Any]:
        """Return this transaction's changes to the table `name` (see `SCHEMAS`)."""
        writers: dict[str, TableWriter[Any]] = vars(self)
        if name not in writers:
            writers[name] = TableWriter(self.view.table(name), self._draft)
        return writers[name]

    if not TYPE_CHECKING:  # otherwise the type checker would accept any attribute name
        __getattr__ = table

    def entry(self, transaction_id: str, now_ms: int) -> bytes:
        """Return the serialized `TransactionEntry`, or b"" if there are no changes."""
        transaction = TransactionEntry(
            id=transaction_id,
            proposed_at_ms=now_ms,
            checks=[
                RowVersion(table=table, id=row_id, version=version)
                for (table, row_id), version in self._draft.checks.items()
            ],
        )
        changes = list(chain.from_iterable(writer.changes() for writer in self._changed()))
        return b"".join([transaction.SerializeToString(), *changes]) if changes else b""

    def absorb(self, other: Transaction) -> None:
        """Add the changes and checks of a transaction that read nothing which this one changes."""
        for name in other.changed_tables():
            self.table(name).absorb(other.table(name))
        self._draft.checks = other._draft.checks | self._draft.checks  # the older version counts
        self._draft.size_bytes += other._draft.size_bytes
        self._draft.unmeasured += other._draft.unmeasured

    def write_sets(self) -> list[WriteSet]:
        """Return the write set of each changed table."""
        return [writer.write_set() for writer in self._changed()]

    def changed_tables(self) -> list[str]:
        """Return the names of the tables with changes, in the order of `SCHEMAS`."""
        writers = vars(self)
        opened = sorted(writers.keys() & BY_NAME.keys(), key=_TABLE_NAMES.index)
        return [name for name in opened if writers[name].has_changes]

    def _changed(self) -> list[TableWriter[Any]]:
        return list(map(self.table, self.changed_tables()))
