"""Holds access log entries for their next reader, in bounded memory."""

from typing import Final

from swarmpy.pb.ingress_local_pb2 import IngressRequests

BUFFER_MAX_BYTES: Final = 4 << 20
"""Traces may use only the first half, which leaves the rest to the stored log."""


class RequestBuffer:
    """Merges batches. Entries that do not fit are counted in `dropped` or `missed` instead."""

    def __init__(self) -> None:
        self._held = IngressRequests()
        self._size_bytes = 0

    def add(self, batch: IngressRequests) -> None:
        held = self._held
        for route_id, count in batch.dropped.items():
            held.dropped[route_id] += count
        for route_id, count in batch.missed.items():
            held.missed[route_id] += count
        if self._size_bytes < BUFFER_MAX_BYTES // 2:
            held.followed.extend(batch.followed)
            held.clients.extend(batch.clients)
            self._size_bytes += sum(one.ByteSize() for one in (*batch.followed, *batch.clients))
        else:
            for entry in batch.followed:
                held.missed[entry.route_id] += 1
        for entry in batch.requests:
            if self._size_bytes < BUFFER_MAX_BYTES:
                held.requests.append(entry)
                self._size_bytes += entry.ByteSize()
            else:
                held.dropped[entry.route_id] += 1
                held.missed[entry.route_id] += 1

    def take(self) -> IngressRequests | None:
        """Return what was added since the last call, if anything was."""
        if not self._held.ListFields():
            return None
        held, self._held, self._size_bytes = self._held, IngressRequests(), 0
        return held
