"""Reuses the JSON of unchanged objects between complete listings, which clients poll for.

The objects are still read from the leader for every request, so a response is never stale.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator

from starlette.requests import Request

from swarmpy.dockerapi.swarm.exchange import Row
from swarmpy.dockerapi.swarm.snapshot import Snapshot


class ListCache:
    """Holds the last listing of one kind of object, and nothing else."""

    def __init__(self) -> None:
        self._last: tuple[Hashable, dict[Hashable, str]] = (None, {})

    @classmethod
    def of(cls, request: Request, kind: str) -> ListCache:
        state = request.app.state
        if not hasattr(state, kind):
            setattr(state, kind, cls())
        cache: ListCache = getattr(state, kind)
        return cache

    def encode[R: Row](
        self,
        rows: Iterable[R],
        snapshot: Snapshot,
        key_of: Callable[[R], Hashable],
        encode: Callable[[R], str],
    ) -> Iterator[str]:
        """Yield each row's JSON, which may depend only on its key and the networks and stacks."""
        context = [
            (row.id, row.version) for t in ("networks", "stacks") for row in snapshot.rows(t)
        ]
        known = self._last[1] if self._last[0] == tuple(context) else {}
        current = {}
        for row in rows:
            key = key_of(row)
            current[key] = text = known.get(key) or encode(row)
            yield text
        self._last = (tuple(context), current)
