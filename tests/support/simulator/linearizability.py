"""Linearizability checker for histories of register operations.

A history is linearizable if each operation can be assigned a point between its invocation and its
completion such that a single register, executing them in that order, returns the same results. Keys
are independent and are checked separately. The search tries every operation that can come next and
memoizes each (linearized operations, value) state. Source: Wing, Gong 1993; Lowe 2017; Kingsbury's
Knossos and Athalye's Porcupine.

An operation with an unknown outcome may take effect at any time after its invocation, or never.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

type Value = int | None
"""A register's value; None until the first write."""

FOREVER = float("inf")


@dataclass(frozen=True, slots=True)
class Operation:
    """One client operation on one key, with its result."""

    kind: Literal["read", "write", "swap"]
    """A swap is a compare-and-swap: it writes `value` if the register holds `expected`, and returns
    the previous value.
    """
    key: str
    value: Value = None
    """The value to write."""
    expected: Value = None
    seen: Value = None
    """The value that a read or swap returned. Meaningless if the outcome is unknown."""
    invoked: float = 0.0
    completed: float = FOREVER
    """FOREVER if the outcome is unknown."""

    @property
    def is_known(self) -> bool:
        return self.completed < FOREVER

    def __str__(self) -> str:
        what = {
            "read": f"read {self.key}",
            "write": f"write {self.key}={self.value}",
            "swap": f"swap {self.key}: {self.expected} to {self.value}",
        }[self.kind]
        saw = "" if self.kind == "write" else f" saw {self.seen}"
        outcome = f"{saw} at {self.completed:g}" if self.is_known else " of unknown outcome"
        return f"{what}, invoked at {self.invoked:g},{outcome}"


def why_not_linearizable(history: Iterable[Operation]) -> str:
    """Describe the operations that cannot be ordered, or return "" if it is linearizable."""
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    for key in sorted(by_key):
        stuck = _search(_relevant(by_key[key]))
        if stuck:
            return f"not linearizable: {'; '.join(map(str, stuck))}"
    return ""


def after(operation: Operation, value: Value) -> tuple[bool, Value]:
    """Return whether the operation is consistent with `value`, and the value after it."""
    if operation.kind == "write":
        return True, operation.value
    if operation.is_known and operation.seen != value:
        return False, value
    if operation.kind == "swap" and operation.expected == value:
        return True, operation.value
    return True, value


def _relevant(operations: Sequence[Operation]) -> list[Operation]:
    """Sort the operations by invocation, dropping unobserved ones of unknown outcome.

    If no other operation observed the written value, the write can be assumed not to have happened.
    This keeps the search small.
    """
    observed: set[Value] = {o.seen for o in operations if o.is_known and o.kind != "write"}
    unknown = [o for o in operations if not o.is_known and o.kind != "read"]
    while True:
        needed = {o.expected for o in unknown if o.kind == "swap" and o.value in observed}
        if needed <= observed:
            break
        observed |= needed
    kept = [o for o in operations if o.is_known]
    kept += [o for o in unknown if o.value in observed]
    return sorted(kept, key=lambda operation: operation.invoked)


def _search(operations: Sequence[Operation]) -> list[Operation]:
    """Return the operations that cannot extend the longest valid order, or [] on success."""
    known = sum(1 << n for n, operation in enumerate(operations) if operation.is_known)
    start: tuple[int, Value] = (0, None)
    seen, stack = {start}, [start]
    longest = 0
    while stack:
        done, value = stack.pop()
        if done & known == known:
            return []
        if (done & known).bit_count() >= (longest & known).bit_count():
            longest = done
        for number in _next_candidates(operations, done):
            is_possible, next_value = after(operations[number], value)
            state = (done | 1 << number, next_value)
            if is_possible and state not in seen:
                seen.add(state)
                stack.append(state)
    return [operations[number] for number in _next_candidates(operations, longest)]


def _next_candidates(operations: Sequence[Operation], done: int) -> list[int]:
    """Return the pending operations invoked before any other pending operation completed."""
    candidates: list[int] = []
    first_end = FOREVER
    for number, operation in enumerate(operations):
        if done >> number & 1:
            continue
        if operation.invoked > first_end:
            break
        candidates.append(number)
        first_end = min(first_end, operation.completed)
    return candidates
