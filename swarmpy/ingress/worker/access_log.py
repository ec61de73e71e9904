"""Selects the requests for the access log, and traces routes while someone follows them.

The stored log gets 5xx responses, slow requests, refusals and a sample of the rest, each at a
limited rate for each route. A trace ends by itself unless it is renewed, so it cannot outlast its
reader.
"""

from collections.abc import Callable
from typing import Final

from swarmpy.core.routes.access_log import TRACE_S, hide_query_values, is_selected
from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.core.routes.refusals import Refusal
from swarmpy.core.routes.request import Request
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests, IngressTrace

STORED_MAX: Final = 300
"""Maximum entries for the stored log between two flushes, which are half a second apart."""
FOLLOWED_MAX: Final = 1000
"""The same for further entries of followed routes."""
CLIENTS_MAX: Final = 2000
"""The same for counted clients. A busy client is very likely to be among the first ones."""
METHOD_MAX_BYTES: Final = 32
URL_MAX_BYTES: Final = 4096
ERRORS_PER_S: Final = 20.0
ERROR_BURST: Final = 100
"""Slow requests have the same limit, but count separately, so that they hide no 5xx response."""
SAMPLES_PER_S: Final = 10.0
REFUSALS_PER_S: Final = 0.1
REFUSAL_BURST: Final = 10
"""Each reason has its own rate, so a scanner's 404s do not hide the other reasons."""
_NEVER: Final = 1 << 30


class AccessLog:
    """Buffers entries until they are sent to the parent process."""

    __slots__ = (
        "_batch", "_clients", "_counted_until", "_error_rate", "_followed_until", "_is_tracing",
        "_left", "_refusal_rate", "_sample_rate", "_slow_rate", "_unix_time", "every",
    )  # fmt: skip

    def __init__(self, unix_time: Callable[[], float]) -> None:
        self._unix_time = unix_time
        self.every: int = 100
        """One in this many requests is sampled. 0 disables sampling."""
        self._left: int = 1
        self._batch = IngressRequests()
        self._error_rate = RateLimit(ERRORS_PER_S, ERROR_BURST)
        self._slow_rate = RateLimit(ERRORS_PER_S, ERROR_BURST)
        self._sample_rate = RateLimit(SAMPLES_PER_S, SAMPLES_PER_S)
        self._refusal_rate = RateLimit(REFUSALS_PER_S, REFUSAL_BURST)
        self._followed_until: dict[str, float] = {}
        """This and the next are by route id."""
        self._counted_until: dict[str, float] = {}
        self._is_tracing: bool = False
        self._clients: dict[tuple[str, str], list[int]] = {}
        """By route id and address, the number of requests and of 5xx responses."""

    def trace(self, order: IngressTrace, now: float) -> None:
        """Start or renew a trace."""
        for route_id in order.route_ids:
            if order.follow:
                self._followed_until[route_id] = now + TRACE_S
            if order.count_clients:
                self._counted_until[route_id] = now + TRACE_S
        self.expire_traces(now)

    def expire_traces(self, now: float) -> None:
        for traces in (self._followed_until, self._counted_until):
            for route_id in [key for key, until in traces.items() if until <= now]:
                del traces[route_id]
        self._is_tracing = bool(self._followed_until or self._counted_until)

    def should_add(self, status: int, *, is_slow: bool = False) -> bool:
        """Return whether to call `add` for a request that was not refused. It runs for each one."""
        self._left -= 1
        return self._left <= 0 or status >= 500 or is_slow or self._is_tracing

    def add(
        self,
        route_id: str,
        client: str,
        status: int,
        refusal: Refusal | None,
        now: float,
        *,
        is_slow: bool = False,
    ) -> IngressRequest | None:
        """Count a request. If it gets an entry, return that for the caller to complete."""
        if is_selected(route_id, self._counted_until):
            self._count(route_id, client, status)
        batch = self._batch
        is_due = self._is_due(route_id, status, refusal, now, is_slow=is_slow)
        if is_due and len(batch.requests) < STORED_MAX:
            entry = batch.requests.add()
        else:
            if status >= 500 or is_slow:
                batch.dropped[route_id] += 1
            if not is_selected(route_id, self._followed_until):
                return None
            if len(batch.followed) >= FOLLOWED_MAX:
                batch.missed[route_id] += 1
                return None
            entry = batch.followed.add()
        entry.route_id, entry.client, entry.status = route_id, client, status
        entry.at_ms = int(self._unix_time() * 1000)
        if refusal is not None:
            entry.refusal, entry.cause = refusal.code, refusal.reason
        return entry

    def _is_due(
        self, route_id: str, status: int, refusal: Refusal | None, now: float, *, is_slow: bool
    ) -> bool:
        """Return whether a request belongs in the stored log."""
        if status >= 500:
            return not self._error_rate.wait_s(route_id, now)
        if is_slow:
            return not self._slow_rate.wait_s(route_id, now)
        if refusal is not None:
            return not self._refusal_rate.wait_s(f"{route_id} {refusal.code}", now)
        if self._left > 0:
            return False
        self._left = self.every or _NEVER
        return self.every > 0 and not self._sample_rate.wait_s(route_id, now)

    def _count(self, route_id: str, client: str, status: int) -> None:
        key = (route_id, client)
        if key not in self._clients and len(self._clients) >= CLIENTS_MAX:
            key = (route_id, "")
        counts = self._clients.setdefault(key, [0, 0])
        counts[0] += 1
        if status >= 500:
            counts[1] += 1

    def flush(self) -> IngressRequests | None:
        """Return the buffered entries and counts, if there are any, and clear the buffer."""
        batch = self._batch
        for (route_id, address), (requests, errors) in self._clients.items():
            batch.clients.add(
                route_id=route_id, address=address, requests=requests, server_errors=errors
            )
        if not batch.ListFields():
            return None
        self._batch = IngressRequests()
        self._clients = {}
        return batch


def describe_request(entry: IngressRequest, request: Request) -> None:
    """Add the method and the URL to an entry. A query's values never leave the worker."""
    entry.method = request.method[:METHOD_MAX_BYTES].decode()
    url = hide_query_values(request.url[:URL_MAX_BYTES])
    entry.url = url[:URL_MAX_BYTES].decode(errors="replace")
