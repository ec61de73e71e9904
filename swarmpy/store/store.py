"""The store's public interface: read, update and watch the cluster state.

view = store.view                      consistent until the next `await`
async with store.update() as tx: ...   replicated and committed atomically
async for commit in store.watch(): ... yields after every commit
"""

from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager

from swarmpy.errors import Conflict
from swarmpy.interfaces import Clock, Propose
from swarmpy.pb.transaction_pb2 import RowVersion, StoreSnapshot
from swarmpy.pb.transaction_pb2 import Transaction as TransactionEntry
from swarmpy.store.apply import apply_changes, prepare_changes
from swarmpy.store.guard import WriteGuard
from swarmpy.store.ids import IdSource
from swarmpy.store.snapshot import snapshot_of
from swarmpy.store.tables import SCHEMAS, rows_in
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import LIMIT, Commit, Watch

DEDUPLICATION_WINDOW = 4096
"""Number of applied transaction ids that are kept to deduplicate repeated proposals."""

type SizeCheck = Callable[[View, Transaction, int], None]
"""Gets a transaction's serialized size in bytes before it is proposed, and raises to reject it."""


class Store:
    """Replicated tables. Only the consensus layer calls `apply`, `snapshot` and `restore`."""

    def __init__(self, clock: Clock, ids: IdSource, *, guarded: bool = False) -> None:
        self.view = View()
        self._clock = clock
        self._ids = ids
        self._propose: Propose | None = None
        self._watches: dict[Watch, None] = {}
        self._recent: OrderedDict[str, None] = OrderedDict()
        self._dropped: dict[str, RowVersion] = {}
        self._in_flight: set[str] = set()
        self._guard = WriteGuard(self.view) if guarded else None
        self.observers: list[Callable[[Commit], None]] = []
        """Called from `apply` after each commit. Tests use them to check invariants."""
        self.check: Callable[[Transaction], None] = lambda _tx: None
        """Gets each transaction once it is decided. It may add to it, and raises to reject it."""

    @property
    def index(self) -> int:
        return self.view.index

    def connect(self, propose: Propose) -> None:
        """Set the function that proposes transactions to the Raft log."""
        self._propose = propose

    # --- writing

    @asynccontextmanager
    async def update(self) -> AsyncIterator[Transaction]:
        """Collect changes and commit them as one transaction. An empty one is skipped.

        Do not await inside the block, so that writes are based on the state that was read.

        Raises:
            Conflict: a row changed concurrently. Read again and retry.
            Unavailable: NotLeader, or OutcomeUnknown (read again before retrying).
        """
        tx = Transaction(self.view)
        yield tx
        self.check(tx)
        await self.commit(tx)

    async def commit(self, tx: Transaction, check_size: SizeCheck | None = None) -> None:
        """Commit a transaction that has passed `check`. Raises as `update` and `check_size`."""
        transaction_id = self._ids.new_id()
        entry = tx.entry(transaction_id, int(self._clock.now() * 1000))
        if not entry:
            return
        if check_size is not None:
            check_size(self.view, tx, len(entry))
        assert self._propose is not None, "call store.connect() first"
        self._in_flight.add(transaction_id)
        try:
            await self._propose(entry)
        finally:
            self._in_flight.discard(transaction_id)
            stale = self._dropped.pop(transaction_id, None)
        if stale is not None:
            raise Conflict(
                f"{stale.table}/{stale.id} was modified concurrently",
                remedy="check the current state and repeat the command",
                fields={"table": stale.table, "id": stale.id},
            )

    @property
    def is_writing(self) -> bool:
        """Whether a transaction proposed by this manager is in flight."""
        return bool(self._in_flight)

    # --- watching

    @contextmanager
    def watching(self, tables: Iterable[str] = (), limit: int = LIMIT) -> Iterator[Watch]:
        """Watch the given tables (default: all) for the duration of a block."""
        watch = Watch(tables, self.index, limit)
        self._watches[watch] = None
        try:
            yield watch
        finally:
            del self._watches[watch]

    async def watch(self, tables: Iterable[str] = ()) -> AsyncGenerator[Commit]:
        """Yield a resync, then every commit that changes the given tables (default: all)."""
        with self.watching(tables) as watch:
            async for commit in watch:
                yield commit

    async def until(self, condition: Callable[[View], bool], tables: Iterable[str] = ()) -> None:
        """Wait until `condition` holds, evaluating it after each commit."""
        async for _ in self.watch(tables):
            if condition(self.view):
                return

    # --- consensus

    def apply(self, index: int, entry: bytes) -> None:
        """Apply one committed transaction. Deterministic; never raises."""
        if self._guard:
            self._guard.check()
        self.view.index = index
        transaction = TransactionEntry.FromString(entry)
        if transaction.id in self._recent:
            return
        self._remember(transaction.id)
        runs = prepare_changes(self.view, transaction)
        if isinstance(runs, RowVersion):
            if transaction.id in self._in_flight:
                self._dropped[transaction.id] = runs
            return
        changed = apply_changes(self.view, index, transaction.proposed_at_ms, runs)
        self._notify(Commit(index, changed))

    async def snapshot(self) -> Iterator[bytes]:
        return self.as_bytes()

    def as_bytes(self) -> Iterator[bytes]:
        """Serialize the current state in pieces. Equal states produce equal bytes."""
        return snapshot_of(self.view, self.index, self._recent)

    def restore(self, pieces: Iterable[bytes]) -> None:
        """Replace the state with a snapshot and send watchers a resync."""
        parsed = StoreSnapshot.FromString(b"".join(pieces))
        for schema in SCHEMAS:
            table = self.view.table(schema.name)
            for row in list(table):
                table.drop(row.id)
        for name, rows in rows_in(parsed.rows):
            self.view.table(name).put_all({row.id: row for row in rows})
        self.view.index = parsed.index
        self._recent = OrderedDict.fromkeys(parsed.recent_transaction_ids)
        if self._guard:
            self._guard.remember_all()
        self._notify(Commit(self.index, resync=True))

    def _remember(self, transaction_id: str) -> None:
        self._recent[transaction_id] = None
        if len(self._recent) > DEDUPLICATION_WINDOW:
            self._recent.popitem(last=False)

    def _notify(self, commit: Commit) -> None:
        if self._guard:
            for change in commit.changes:
                if change.new is None:
                    self._guard.forget(change.table, change.id)
                else:
                    self._guard.remember(change.table, change.new)
        for watch in self._watches:
            watch.push(commit)
        for observer in self.observers:
            observer(commit)
