"""The requests to a service's routes, from the access log of the ingress."""

from contextlib import aclosing

from swarmpy.dashboard.endpoints import routes_of
from swarmpy.dashboard.views import Json, View, ViewContext, paged
from swarmpy.pb.ingress_local_pb2 import IngressRequest

ENTRIES_MAX = 1000
REFRESH_S = 10.0


async def requests(ctx: ViewContext) -> Json:
    """List the stored requests of a `service`, newest first.

    `since`, `until`, `statuses` (separated by spaces) and `slower_than_ms` select them.
    """
    params = ctx.params
    entries: list[IngressRequest] = []
    warnings: list[str] = []
    dropped = 0
    for route in routes_of(ctx.state, ctx.state.service(params.text("service"))):
        pages = ctx.client.ingress_logs(
            route.id,
            since_ms=params.number("since", 0),
            until_ms=params.number("until", 0),
            tail=ENTRIES_MAX,
            statuses=params.text("statuses", "").split(),
            slower_than=params.number("slower_than_ms", 0) / 1000,
        )
        async with aclosing(pages):
            stored = await anext(pages)
        entries += stored.requests
        warnings += stored.warnings
        dropped += stored.dropped
    if dropped:
        warnings.append(f"{dropped} requests were not stored, because the log has a rate limit")
    if len(entries) >= ENTRIES_MAX:
        warnings.append(
            f"only the newest {ENTRIES_MAX} requests are listed and searched; "
            "select an earlier end or a filter to see others"
        )
    entries.sort(key=lambda entry: entry.at_ms, reverse=True)
    page = await paged(ctx, entries[:ENTRIES_MAX], _row, _text)
    return page | {"warnings": list(dict.fromkeys(warnings))}


def _row(entry: IngressRequest) -> Json:
    return {
        "id": f"{entry.node} {entry.id}",
        "at_ms": entry.at_ms,
        "method": entry.method,
        "url": entry.url,
        "status": entry.status,
        "took_s": entry.took_s,
        "cause": entry.cause,
        "client": entry.client,
        "node": entry.node,
    }


def _text(entry: IngressRequest) -> str:
    return f"{entry.id} {entry.method} {entry.url} {entry.client} {entry.node} {entry.cause}"


VIEWS = {"requests": View(requests, ("routes",), REFRESH_S, throttle_s=1)}
