"""The custom wire encoding produces the same bytes as protobuf."""

from typing import Any

import pytest

from swarmpy.pb.transaction_pb2 import Changes, Transaction
from swarmpy.store.tables import SCHEMAS, rows_in
from swarmpy.store.wire import change_bytes


@pytest.mark.parametrize("schema", SCHEMAS, ids=lambda schema: schema.name)
def test_a_change_of_any_size_has_the_same_bytes(schema: Any) -> None:
    for size in (0, *range(118, 130), *range(16_372, 16_386), 3_000_000):
        row = schema.row(id="x" * size)
        expected = Transaction(changes=Changes(**{schema.field: [row]})).SerializeToString()
        assert change_bytes(Transaction.CHANGES_FIELD_NUMBER, schema.field, row) == expected


def test_rows_of_an_unknown_table_are_an_error() -> None:
    with pytest.raises(AssertionError, match="a newer version"):
        rows_in(Changes.FromString(b"\x9a\x06\x00"))  # an empty row in field 99
