"""Rejects a large API write that the swarm could not replicate, store or deliver to its nodes."""

from __future__ import annotations

from swarmpy.core.cluster.capabilities import LARGE_WRITES, require_capability
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

WRITE_MAX_BYTES = 120 << 20
"""The largest Raft entry. The limits of core/validation/stack.py keep a deployment below it."""
STORED_MAX_BYTES = 768 << 20
"""Limit for `MEASURED_TABLES`. It leaves room for the rest in the largest snapshot, 1 GiB."""
MEASURED_TABLES = ("configs", "secrets", "services", "revisions", "stacks", "stack_revisions")
OLD_WRITE_MAX_BYTES = 1_500_000
"""The largest Raft entry of the first release. As leader it could not edit a larger object."""
OLD_STORED_MAX_BYTES = 48 << 20
"""An agent of the first release must receive all of its assignments in one message of 64 MiB."""


def check_write_size(view: View, tx: Transaction, size_bytes: int) -> None:
    """Check a transaction whose Raft entry has `size_bytes`. Small writes are always allowed.

    Raises:
        InvalidInput: the transaction is too large.
        WrongState: the store is full, or a node runs a version with lower limits.
    """
    if size_bytes <= OLD_WRITE_MAX_BYTES:
        return
    if size_bytes > WRITE_MAX_BYTES:
        raise InvalidInput(
            f"the change has {_mib(size_bytes)}, expected at most {_mib(WRITE_MAX_BYTES)}",
            remedy="split it into several smaller changes",
        )
    require_capability(
        view.nodes.by("manager", "yes"),
        LARGE_WRITES,
        f"write more than {OLD_WRITE_MAX_BYTES:,} bytes at once (this change has {size_bytes:,})",
    )
    growth_bytes = sum(tx.table(name).growth_bytes() for name in MEASURED_TABLES)
    if growth_bytes <= OLD_WRITE_MAX_BYTES:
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
    if stored_bytes > OLD_STORED_MAX_BYTES:
        operation = f"store more than {_mib(OLD_STORED_MAX_BYTES)} of configs, secrets and specs"
        require_capability(view.nodes, LARGE_WRITES, operation)


def _mib(size_bytes: int) -> str:
    return f"{-(-size_bytes >> 20)} MiB"
