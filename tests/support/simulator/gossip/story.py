"""The event trace of a gossip simulation, as lines and as a hash."""

import hashlib
from collections import deque

LINES_KEPT = 2000


class GossipStory:
    """An event trace. Two runs of the same seed produce the same trace."""

    def __init__(self) -> None:
        self.events = 0
        self.faults: list[str] = []
        """Invariant violations."""
        self._hash = hashlib.sha256()
        self._lines: deque[str] = deque(maxlen=LINES_KEPT)

    @property
    def digest(self) -> str:
        """A hash of all events, in order."""
        return self._hash.hexdigest()[:16]

    def lines(self) -> tuple[str, ...]:
        """Return the last LINES_KEPT lines."""
        return tuple(self._lines)

    def tell(self, at_s: float, event: str, **fields: object) -> None:
        """Record an event."""
        details = " ".join(f"{name}={value}" for name, value in sorted(fields.items()))
        line = f"{at_s:10.4f} {event} {details}"
        self.events += 1
        self._hash.update(line.encode())
        self._lines.append(line)

    def blame(self, at_s: float, what: str) -> None:
        """Record an invariant violation."""
        self.tell(at_s, "BROKEN", what=what)
        self.faults.append(what)
