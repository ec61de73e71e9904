"""Serializes the store in pieces while it continues to change.

Stored rows are replaced and never modified, so a list of the rows is a consistent snapshot. Only
copying that list has to be atomic.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from swarmpy.pb.transaction_pb2 import StoreSnapshot
from swarmpy.store.tables import SCHEMAS, Schema
from swarmpy.store.view import View
from swarmpy.store.wire import change_bytes

PIECE_ROWS: Final = 200
"""Rows serialized per piece, which takes a few milliseconds."""
PIECE_BYTES: Final = 1 << 20
"""Size at which a piece ends early."""
_ROWS: Final = StoreSnapshot.ROWS_FIELD_NUMBER


def snapshot_of(view: View, index: int, recent_transaction_ids: Iterable[str]) -> Iterator[bytes]:
    """Capture the current state. The returned pieces concatenate to a `StoreSnapshot`."""
    tables = [(schema, list(view.table(schema.name))) for schema in SCHEMAS]
    return _pieces(tables, index, list(recent_transaction_ids))


def _pieces(
    tables: list[tuple[Schema, list[Any]]], index: int, recent_transaction_ids: list[str]
) -> Iterator[bytes]:
    yield _bytes(StoreSnapshot(index=index))
    for schema, rows in tables:
        piece: list[bytes] = []
        size = 0
        for row in rows:
            piece.append(change_bytes(_ROWS, schema.field, row))
            size += len(piece[-1])
            if len(piece) == PIECE_ROWS or size >= PIECE_BYTES:
                yield b"".join(piece)
                piece, size = [], 0
        if piece:
            yield b"".join(piece)
    yield _bytes(StoreSnapshot(recent_transaction_ids=recent_transaction_ids))


def _bytes(part: StoreSnapshot) -> bytes:
    return part.SerializeToString(deterministic=True)
