"""Rejects a large API write that the swarm could not replicate, store or deliver to its nodes."""

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

WRITE_MAX_BYTES = 120 << 20
"""The largest Raft entry. The limits of core/validation/stack.py keep a deployment below it."""
STORED_MAX_BYTES = 768 << 20
"""Limit for `MEASURED_TABLES`. It leaves room for the rest in the largest snapshot, 1 GiB."""
MEASURED_TABLES = ("configs", "secrets", "services", "revisions", "stacks", "stack_revisions")
SMALL_WRITE_BYTES = 1_500_000
"""A write that adds no more than this is not checked, because the check reads every row."""


def check_write_size(view: View, tx: Transaction, size_bytes: int) -> None:
    """Check a transaction whose Raft entry has `size_bytes`. Small writes are always allowed.

    Raises:
        InvalidInput: the transaction is too large.
        WrongState: the store is full.
    """
    if size_bytes <= SMALL_WRITE_BYTES:
        return
    if size_bytes > WRITE_MAX_BYTES:
        raise InvalidInput(
            f"the change has {_mib(size_bytes)}, expected at most {_mib(WRITE_MAX_BYTES)}",
            remedy="split it into several smaller changes",
        )
    growth_bytes = sum(tx.table(name).growth_bytes() for name in MEASURED_TABLES)
    if growth_bytes <= SMALL_WRITE_BYTES:
        return  # a full store must not prevent a removal
    stored_bytes = growth_bytes + sum(
        row.ByteSize() for name in MEASURED_TABLES for row in view.table(name)
    )
    if stored_bytes > STORED_MAX_BYTES:
        raise WrongState(
            f"the swarm would store {_mib(stored_bytes)} of configs, secrets, specs and their "
            f"revisions, expected at most {_mib(STORED_MAX_BYTES)}",
            remedy="remove stacks, configs or secrets that are no longer needed",
        )


def _mib(size_bytes: int) -> str:
    return f"{-(-size_bytes >> 20)} MiB"
