"""Records whether the agent has a session with the leader and, if not, why."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Protocol

from swarmpy.errors import (
    InvalidInput,
    NotLeader,
    PermissionDenied,
    StorageCorrupt,
    StorageFull,
    SwarmPyError,
    WrongState,
)

REFUSALS = (PermissionDenied, WrongState, InvalidInput, StorageFull, StorageCorrupt)
"""Errors that retrying does not resolve."""


class Attempt(Protocol):
    was_welcome: bool


class SessionState:
    """Written by the agent, read by the node's status."""

    def __init__(self) -> None:
        self._current: Attempt | None = None
        self.refusal: SwarmPyError | None = None
        """The last error with which a manager refused a session, since one was accepted."""
        self.failures: dict[str, SwarmPyError] = {}
        """The last other error for each manager address, since a session was accepted."""

    @property
    def is_connected(self) -> bool:
        return self._current is not None and self._current.was_welcome

    @property
    def has_no_leader(self) -> bool:
        """Whether managers answer, but none of them knows a leader."""
        answers = [error for error in self.failures.values() if isinstance(error, NotLeader)]
        return bool(answers) and not any(error.leader for error in answers)

    @contextmanager
    def tracking(self, attempt: Attempt, address: str) -> Iterator[None]:
        """Record the outcome of the session with `address` that runs within the block."""
        self._current = attempt
        try:
            yield
        except SwarmPyError as error:
            if attempt.was_welcome:
                self.refusal, self.failures = None, {}
            elif isinstance(error, REFUSALS):
                self.refusal = error
            else:
                self.failures[address] = error
            raise
        finally:
            self._current = None
