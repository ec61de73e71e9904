"""`swarmpy ingress`: inspects HTTP routes and their traffic, and configures ACME."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption, InspectFlags, ListFlags, with_flags
from swarmpy.cli.flags.parse import pairs, read_given
from swarmpy.cli.lazy import noun
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import task_name
from swarmpy.core.routes.entry import weighted
from swarmpy.core.routes.explain import in_words
from swarmpy.core.routes.stats import sum_of
from swarmpy.pb.control_pb2 import GetIngressResponse, RouteSummary, UrlExplanation
from swarmpy.pb.http_pb2 import RouteSpec, UpstreamReport
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import AcmeSettings, ClusterSpec


@dataclass(frozen=True, slots=True)
class Rate:
    """Request and failure rates of one task, summed over all ingress routers."""

    task: str
    requests_per_s: float
    failures_per_s: float
    now: UpstreamReport

    def plain(self) -> dict[str, Any]:
        """Return the values for JSON and YAML output."""
        return {
            "task": self.task,
            "requests_per_s": round(self.requests_per_s, 3),
            "failures_per_s": round(self.failures_per_s, 3),
            **plain(self.now),
        }


def rates(before: GetIngressResponse, now: GetIngressResponse, interval_s: float) -> list[Rate]:
    """Return per-task rates between two samples, busiest first.

    A router's counters reset when it restarts, so negative differences are clamped to 0.
    """
    names = {task.id: task_name(task) for task in now.tasks}
    earlier = _by_id(before)
    found = []
    for upstream_id, one in _by_id(now).items():
        old = earlier.get(upstream_id, UpstreamReport())
        task_id = upstream_id.partition(":")[0]
        found.append(
            Rate(
                task=names.get(task_id, task_id),
                requests_per_s=max(0, one.requests - old.requests) / interval_s,
                failures_per_s=max(0, one.failures - old.failures) / interval_s,
                now=one,
            )
        )
    return sorted(found, key=lambda rate: (-rate.requests_per_s, rate.task))


def _by_id(answer: GetIngressResponse) -> dict[str, UpstreamReport]:
    whole = sum_of([node.report for node in answer.nodes])
    return {one.upstream_id: one for one in whole.upstreams}


app = noun(
    "Inspect HTTP routes and configure ACME.\n\nROUTE is an ID, a unique ID prefix or a name."
)

INTERVAL_S = 2.0


def _asks(route: RouteSpec) -> str:
    return "; ".join(map(in_words, route.matches)) or "everything"


def _leads_to(route: RouteSpec) -> str:
    """Format a route's backends: `shop_web:80`, or `shop_web:80 90%, shop_next:80 10%`."""
    shares = weighted(route.backends)
    total = sum(weight for _, weight in shares)
    gets = [(one, f" {100 * weight / total:.3g}%" * (len(shares) > 1)) for one, weight in shares]
    mirrors = [one for one in route.backends if one.mirror_percent]
    gets += [(one, f" mirrors {one.mirror_percent}%") for one in mirrors]
    return ", ".join(f"{one.service}:{one.port_name or one.port}{what}" for one, what in gets)


_COLUMNS: Columns[RouteSummary] = {
    "NAME": lambda row: row.route.spec.name,
    "REQUESTS": lambda row: _asks(row.route.spec),
    "SERVICE": lambda row: _leads_to(row.route.spec),
    "TASKS": lambda row: str(row.tasks_ready),
    "TLS": lambda row: row.route.spec.tls.WhichOneof("certificate") or "",
    "AGE": lambda row: time.age(row.route.created_at_ms),
    "MESSAGE": lambda row: "; ".join(row.troubles),
}
_RATES: Columns[Rate] = {
    "TASK": lambda row: row.task,
    "REQUESTS/S": lambda row: f"{row.requests_per_s:.1f}",
    "FAILURES/S": lambda row: f"{row.failures_per_s:.1f}",
    "IN FLIGHT": lambda row: str(row.now.in_flight),
    "FIRST BYTE": lambda row: _milliseconds(row.now.latency_s),
    "EJECTED": lambda row: row.now.ejected,
}


def _milliseconds(seconds: float) -> str:
    return f"{seconds * 1000:.1f} ms" if seconds else ""


@app.command("ls")
@with_flags
def ls(
    stack: Annotated[
        str, typer.Option(help="List only the routes of this stack.", show_default=False)
    ] = "",
    *,
    flags: ListFlags,
) -> None:
    """List routes in the order in which they are matched."""
    with SyncClient.connect() as client:
        routes = client.routes(stack=stack)
    render.listing(routes, _COLUMNS, lambda one: one.route.id, flags)


@app.command("inspect")
@with_flags
def inspect(route: Annotated[str, typer.Argument(metavar="ROUTE")], flags: InspectFlags) -> None:
    """Display detailed information on a route, including its problems."""
    with SyncClient.connect() as client:
        render.inspect(client.route(route), flags.output)


@app.command("top")
def top(output: FormatOption = Format.TABLE) -> None:
    """Display request statistics for the tasks behind routes.

    On a terminal, the table refreshes until you press Ctrl-C.
    """
    with SyncClient.connect() as client:
        samples = client.watch_ingress(INTERVAL_S)
        before = next(samples)
        if output is not Format.TABLE or not render.is_live():
            rows = rates(before, next(samples), INTERVAL_S)
            render.show(rows, _RATES, output, lambda row: row.plain())
            return
        with render.live_table(list(_RATES)) as update:
            for now in samples:
                rows = rates(before, now, INTERVAL_S)
                before = now
                update(
                    [[column(row) for column in _RATES.values()] for row in rows],
                    f"{len(now.nodes)} routers, {len(now.silent_ids)} not responding",
                )


@app.command("explain")
def explain(
    url: Annotated[str, typer.Argument(metavar="URL")],
    method: Annotated[str, typer.Option(help="HTTP method of the request.")] = "GET",
    header: Annotated[
        list[str] | None,
        typer.Option(
            "--header",
            "-H",
            metavar="NAME=VALUE",
            show_default=False,
            help="Request header. Can be repeated.",
        ),
    ] = None,
    client_address: Annotated[
        str, typer.Option("--client", help="Client IP address of the request.", show_default=False)
    ] = "",
    output: FormatOption = Format.TABLE,
) -> None:
    """Explain which route matches a URL and which tasks can serve it."""
    with SyncClient.connect() as client:
        explanation = client.explain_url(
            url, method=method, headers=pairs(header or []), client=client_address
        )
    if output is Format.TABLE:
        _print(explanation)
    else:
        render.inspect(explanation, output)


def _print(explanation: UrlExplanation) -> None:
    render.say(explanation.summary)
    if explanation.certificate:
        render.say(f"certificate for {explanation.certificate}")
    for other in explanation.routes[1:]:
        render.say(f"  {other.name} also matches, on {in_words(other.matches[0])}")
    if not explanation.routes:
        return
    weights = {one.pool_id: one.weight for one in explanation.routes[0].shares}
    names = _names(explanation.tasks)
    reports = {one.upstream_id: one for one in explanation.upstreams}
    for pool in explanation.pools:
        render.say(f"\n{pool.name} ({100 * weights[pool.id] / sum(weights.values()):.3g}%)")
        for upstream in pool.upstreams:
            name = names.get(upstream.task_id, upstream.task_id)
            render.say(f"  {name}  {_standing(reports.get(upstream.id))}")


def _names(tasks: Iterable[Task]) -> Mapping[str, str]:
    return {task.id: task_name(task) for task in tasks}


def _standing(report: UpstreamReport | None) -> str:
    if report is None or not report.requests:
        return "no requests yet"
    if report.ejected:
        return f"ejected: {report.ejected}"
    latency = _milliseconds(report.latency_s)
    return f"score {report.score:.3g}: first byte after {latency}, {report.in_flight} in flight"


@app.command("acme")
def acme(
    email: Annotated[
        str, typer.Option(help="Contact address for notices from the certificate authority.")
    ] = "",
    directory: Annotated[
        str, typer.Option(metavar="URL", help="ACME directory URL. Default: Let's Encrypt.")
    ] = "",
    ca_file: Annotated[
        Path | None,
        typer.Option(
            help="PEM file with the CA certificates to trust for the ACME server. Default: "
            "the system trust store.",
            show_default=False,
        ),
    ] = None,
) -> None:
    """Configure the ACME issuer for routes with `tls: acme`."""
    settings = AcmeSettings(directory=directory, email=email)
    if ca_file is not None:
        settings.ca_certificates_pem = read_given(str(ca_file))
    with SyncClient.connect() as client:
        client.update_cluster(ClusterSpec(acme=settings))
    whom = directory or "Let's Encrypt"
    render.say(f"✔ certificates will be requested from {whom}")
