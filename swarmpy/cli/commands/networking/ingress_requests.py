"""`swarmpy ingress logs`, and the busiest clients for `swarmpy ingress top`."""

from typing import Annotated, Any, Final

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.output import render, time
from swarmpy.cli.output.logs import parse_tail
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.pb.access_log_pb2 import AccessLogPage
from swarmpy.pb.ingress_local_pb2 import IngressClient, IngressRequest

CLIENTS_INTERVAL_S: Final = 5.0
CLIENTS_ON_SCREEN: Final = 20


def _describe(entry: IngressRequest) -> str:
    """Return the widest values as one last column, so that a long URL pads no other row."""
    request = f"{entry.method} {entry.url}" if entry.method else "-"
    return f"{request} ({entry.cause}; request {entry.id})" if entry.cause else request


_REQUEST_COLUMNS: Columns[IngressRequest] = {
    "TIME": lambda row: time.format_timestamp(row.at_ms),
    "NODE": lambda row: row.node,
    "CLIENT": lambda row: row.client,
    "ROUTE": lambda row: row.route or "-",
    "STATUS": lambda row: str(row.status or "-"),
    "TOOK": lambda row: f"{row.took_s * 1000:.0f} ms",
    "REQUEST": _describe,
}
_CLIENT_COLUMNS: Columns[IngressClient] = {
    "CLIENT": lambda row: row.address or "(others)",
    "REQUESTS/S": lambda row: f"{row.requests / CLIENTS_INTERVAL_S:.1f}",
    "5XX/S": lambda row: f"{row.server_errors / CLIENTS_INTERVAL_S:.1f}",
}


def logs(  # noqa: PLR0913  # one parameter per flag
    route: Annotated[
        str,
        typer.Argument(
            metavar="[ROUTE]", help="Default: all routes that you may read.", show_default=False
        ),
    ] = "",
    *,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Then show every new request, not a sample.")
    ] = False,
    tail: Annotated[
        int,
        typer.Option(
            "--tail",
            "-n",
            parser=parse_tail,
            metavar="N|all",
            help="Number of entries to show from the end of the log.",
        ),
    ] = "all",  # type: ignore[assignment]  # typer parses defaults as well
    since: Annotated[
        str,
        typer.Option(
            metavar="DURATION|TIME",
            help="Show entries since a time (e.g. 2026-12-01T22:00Z) or a duration ago (e.g. 12h).",
        ),
    ] = "",
    until: Annotated[
        str,
        typer.Option(metavar="DURATION|TIME", help="Show entries up to a time, as for --since."),
    ] = "",
    statuses: Annotated[
        list[str] | None,
        typer.Option(
            "--status",
            metavar="CODE|CLASS",
            help="Show only requests with this status (e.g. 404 or 5xx). Repeatable.",
        ),
    ] = None,
    slower_than: Annotated[
        float | None,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Show only requests that took longer than this (e.g. 2s).",
        ),
    ] = None,
    output: FormatOption = Format.TABLE,
) -> None:
    """Show the access log of all nodes, oldest first.

    It has the 5xx responses, the refused requests and those that took at least 1 s, within rate
    limits, and one in 100 of the other requests. The values in query strings are hidden.
    """
    since_ms, until_ms = time.parse_range(since, until)
    if follow and until:
        raise typer.BadParameter("--follow cannot be combined with --until")
    with SyncClient.connect() as client:
        pages = client.ingress_logs(
            route,
            since_ms=since_ms,
            until_ms=until_ms,
            tail=tail,
            follow=follow,
            statuses=statuses or (),
            slower_than=slower_than or 0.0,
        )
        stored = next(pages)
        if follow and output is not Format.TABLE:  # a stream has one document for each entry
            _show_each(stored, output)
        else:
            render.show(stored.requests, _REQUEST_COLUMNS, output, plain, truncate=False)
        _warn(stored, "the log has a rate limit for each route")
        if not (follow or all(one.startswith("5") for one in statuses or ())):
            render.note("the log has only one in 100 of the fast requests without a 5xx response")
        for page in pages:
            _show_each(page, output)
            _warn(page, "there are too many to follow")


def _show_each(page: AccessLogPage, output: Format) -> None:
    for entry in page.requests:
        render.show_one(entry, _REQUEST_COLUMNS, output, plain)


def _warn(page: AccessLogPage, drop_cause: str) -> None:
    for warning in page.warnings:
        render.warn(warning)
    if page.dropped:
        render.warn(f"{page.dropped} entries were dropped: {drop_cause}")


def show_clients(client: SyncClient, output: Format) -> None:
    """Print the busiest clients once, or refresh them on a terminal."""
    pages = client.watch_ingress_clients(CLIENTS_INTERVAL_S)
    if output is not Format.TABLE or not render.is_live():
        page = next(pages)
        render.show(page.clients, _CLIENT_COLUMNS, output, _client_to_dict)
        for warning in page.warnings:
            render.warn(warning)
        return
    with render.live_table(list(_CLIENT_COLUMNS)) as update:
        update([], f"Counting for {CLIENTS_INTERVAL_S:g} s")
        for page in pages:
            rows = page.clients[:CLIENTS_ON_SCREEN]
            update(
                [[column(row) for column in _CLIENT_COLUMNS.values()] for row in rows],
                "\n".join([f"In the last {CLIENTS_INTERVAL_S:g} s", *page.warnings]),
            )


def _client_to_dict(row: IngressClient) -> dict[str, Any]:
    return {
        "client": row.address,
        "requests_per_s": round(row.requests / CLIENTS_INTERVAL_S, 3),
        "server_errors_per_s": round(row.server_errors / CLIENTS_INTERVAL_S, 3),
    }
