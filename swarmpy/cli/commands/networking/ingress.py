"""`swarmpy ingress`: inspects HTTP routes and their traffic, and configures ACME."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.networking import ingress_requests
from swarmpy.cli.flags.base import Format, FormatOption, InspectFlags, ListFlags, with_flags
from swarmpy.cli.flags.parse import pairs, read_input_file, read_secret_text
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import task_name
from swarmpy.core.routes.entry import weighted_backends
from swarmpy.core.routes.host_redirect import services_of
from swarmpy.core.routes.refusals import REFUSALS
from swarmpy.core.routes.reports.explain import describe_match
from swarmpy.core.routes.reports.stats import merge_reports
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import GetIngressResponse, RouteSummary, UrlExplanation
from swarmpy.pb.http_pb2 import RouteSpec, UpstreamReport
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import AcmeExternalAccount, AcmeSettings, ClusterSpec


@dataclass(frozen=True, slots=True)
class TaskRate:
    """Request and failure rates of one task, summed over all ingress routers."""

    task: str
    requests_per_s: float
    failures_per_s: float
    server_errors_per_s: float
    report: UpstreamReport

    def to_dict(self) -> dict[str, Any]:
        """Return the values for JSON and YAML output."""
        return {
            "task": self.task,
            "requests_per_s": round(self.requests_per_s, 3),
            "failures_per_s": round(self.failures_per_s, 3),
            "server_errors_per_s": round(self.server_errors_per_s, 3),
            **plain(self.report),
        }


def rates(before: GetIngressResponse, now: GetIngressResponse, interval_s: float) -> list[TaskRate]:
    """Return per-task rates between two samples, busiest first.

    A router's counters reset when it restarts, so negative differences are clamped to 0.
    """
    names = {task.id: task_name(task) for task in now.tasks}
    earlier = _by_id(before)
    result = []
    for upstream_id, report in _by_id(now).items():
        old = earlier.get(upstream_id, UpstreamReport())
        task_id = upstream_id.partition(":")[0]
        result.append(
            TaskRate(
                task=names.get(task_id, task_id),
                requests_per_s=max(0, report.requests - old.requests) / interval_s,
                failures_per_s=max(0, report.failures - old.failures) / interval_s,
                server_errors_per_s=max(0, report.server_errors - old.server_errors) / interval_s,
                report=report,
            )
        )
    return sorted(result, key=lambda rate: (-rate.requests_per_s, rate.task))


def _by_id(response: GetIngressResponse) -> dict[str, UpstreamReport]:
    total = merge_reports([node.report for node in response.nodes])
    return {report.upstream_id: report for report in total.upstreams}


def refusal_lines(response: GetIngressResponse) -> list[str]:
    """Return a heading and a line for each reason for which routers have refused requests."""
    counts = merge_reports([node.report for node in response.nodes]).refusals
    if not counts:
        return []
    count_width, code_width = len(str(max(counts.values()))), max(map(len, counts))
    lines = ["Refused since the routers started:"]
    for code in sorted(counts, key=lambda one: (-counts[one], one)):
        reason = REFUSALS[code].reason if code in REFUSALS else ""  # a newer node may know more
        lines.append(f"  {counts[code]:{count_width}}  {code:{code_width}}  {reason}")
    return lines


app = group_app(
    "Inspect HTTP routes and configure ACME.\n\nROUTE is an ID, a unique ID prefix or a name."
)

INTERVAL_S = 2.0


def _format_matches(route: RouteSpec) -> str:
    return "; ".join(map(describe_match, route.matches)) or "everything"


def _format_backends(route: RouteSpec) -> str:
    """Format a route's backends: `shop_web:80`, or `shop_web:80 90%, shop_next:80 10%`."""
    if not route.backends and (services := services_of(route)):
        return f"redirect to {', '.join(sorted(services))}"
    shares = weighted_backends(route.backends)
    total = sum(weight for _, weight in shares)
    labelled = [
        (backend, f" {100 * weight / total:.3g}%" * (len(shares) > 1)) for backend, weight in shares
    ]
    mirrors = [backend for backend in route.backends if backend.mirror_percent]
    labelled += [(backend, f" mirrors {backend.mirror_percent}%") for backend in mirrors]
    return ", ".join(
        f"{backend.service}:{backend.port_name or backend.port}{share}"
        + " or exposed port" * backend.HasField("fallback_port")
        for backend, share in labelled
    )


_COLUMNS: Columns[RouteSummary] = {
    "NAME": lambda row: row.route.spec.name,
    "REQUESTS": lambda row: _format_matches(row.route.spec),
    "SERVICE": lambda row: _format_backends(row.route.spec),
    "TASKS": lambda row: str(row.tasks_ready),
    "TLS": lambda row: row.route.spec.tls.WhichOneof("certificate") or "",
    "AGE": lambda row: time.age(row.route.created_at_ms),
    "MESSAGE": lambda row: "; ".join(row.troubles),
}
_RATE_COLUMNS: Columns[TaskRate] = {
    "TASK": lambda row: row.task,
    "REQUESTS/S": lambda row: f"{row.requests_per_s:.1f}",
    "FAILURES/S": lambda row: f"{row.failures_per_s:.1f}",
    "5XX/S": lambda row: f"{row.server_errors_per_s:.1f}",
    "IN FLIGHT": lambda row: str(row.report.in_flight),
    "FIRST BYTE": lambda row: _milliseconds(row.report.latency_s),
    "EJECTED": lambda row: row.report.ejected,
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
    render.listing(routes, _COLUMNS, lambda summary: summary.route.id, flags)


@app.command("inspect")
@with_flags
def inspect(route: Annotated[str, typer.Argument(metavar="ROUTE")], flags: InspectFlags) -> None:
    """Display detailed information on a route, including its problems."""
    with SyncClient.connect() as client:
        render.inspect(client.route(route), flags.output)


app.command("logs")(ingress_requests.logs)


@app.command("top")
def top(
    clients: Annotated[
        bool, typer.Option("--clients", help="List the busiest client addresses instead.")
    ] = False,
    output: FormatOption = Format.TABLE,
) -> None:
    """Display request statistics of tasks, and count refused requests.

    On a terminal, the table refreshes until you press Ctrl-C.
    """
    with SyncClient.connect() as client:
        if clients:
            ingress_requests.show_clients(client, output)
            return
        samples = client.watch_ingress(INTERVAL_S)
        before = next(samples)
        if output is not Format.TABLE or not render.is_live():
            now = next(samples)
            rows = rates(before, now, INTERVAL_S)
            render.show(rows, _RATE_COLUMNS, output, lambda row: row.to_dict())
            for line in refusal_lines(now):
                render.note(line)
            return
        with render.live_table(list(_RATE_COLUMNS)) as update:
            for now in samples:
                rows = rates(before, now, INTERVAL_S)
                before = now
                routers = f"{len(now.nodes)} routers, {len(now.silent_ids)} not responding"
                update(
                    [[column(row) for column in _RATE_COLUMNS.values()] for row in rows],
                    "\n".join([routers, *refusal_lines(now)]),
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
    render.echo(explanation.summary)
    if explanation.certificate:
        render.echo(f"certificate for {explanation.certificate}")
    for other in explanation.routes[1:]:
        render.echo(f"  {other.name} also matches, on {describe_match(other.matches[0])}")
    if not explanation.routes:
        return
    weights = {item.pool_id: item.weight for item in explanation.routes[0].shares}
    names = _names(explanation.tasks)
    reports = {item.upstream_id: item for item in explanation.upstreams}
    for pool in explanation.pools:
        render.echo(f"\n{pool.name} ({100 * weights[pool.id] / sum(weights.values()):.3g}%)")
        for upstream in pool.upstreams:
            name = names.get(upstream.task_id, upstream.task_id)
            render.echo(f"  {name}  {_upstream_status(reports.get(upstream.id))}")


def _names(tasks: Iterable[Task]) -> Mapping[str, str]:
    return {task.id: task_name(task) for task in tasks}


def _upstream_status(report: UpstreamReport | None) -> str:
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
    eab_key_id: Annotated[
        str,
        typer.Option(metavar="ID", help="Key ID for external account binding.", show_default=False),
    ] = "",
    eab_hmac_key_file: Annotated[
        str,
        typer.Option(
            metavar="FILE",
            help="File with the HMAC key for external account binding; - reads stdin.",
            show_default=False,
        ),
    ] = "",
) -> None:
    """Configure the ACME issuer for routes with `tls: acme`.

    A new directory replaces all certificates; the old ones are served until then. An external
    account binding is kept until the directory changes.
    """
    external = _external_account(eab_key_id, eab_hmac_key_file)
    settings = AcmeSettings(directory=directory, email=email)
    if ca_file is not None:
        settings.ca_certificates_pem = read_input_file(str(ca_file))
    with SyncClient.connect() as client:
        client.update_cluster(ClusterSpec(acme=settings), acme_external_account=external)
    issuer = directory or "Let's Encrypt"
    render.echo(f"✔ certificates will be requested from {issuer}")


def _external_account(key_id: str, key_file: str) -> AcmeExternalAccount | None:
    if not key_id and not key_file:
        return None
    if not key_id or not key_file:
        raise InvalidInput(
            "external account binding needs both --eab-key-id and --eab-hmac-key-file",
            remedy="give both; the CA issues them together",
        )
    key = "".join(read_secret_text(key_file, "--eab-hmac-key-file").split())
    return AcmeExternalAccount(key_id=key_id, hmac_key=key)
