"""`swarmpy dashboard`: serves the web dashboard on the managers, and creates login links."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.account_credential import CredentialRequest, DurationOption
from swarmpy.cli.commands.access.public_addresses import record_public_addresses
from swarmpy.cli.flags.base import Format, InspectFlags, with_flags
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.cluster.dashboard import DEFAULT_PORT, ROUTE_ID, dashboard_urls, port_of
from swarmpy.core.routes.hosts.idna_names import ascii_host
from swarmpy.errors import InvalidInput
from swarmpy.pb.dashboard_pb2 import DashboardSettings
from swarmpy.pb.objects_pb2 import Cluster, Node
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.rpc.address import split_address
from swarmpy.security.names import MANAGER_NAME

app = group_app(
    "Serve the web dashboard to a team.\n\nTo use it only on this host, run swarmpy ui instead."
)

PROBE_TIMEOUT_S = 10.0
SESSION_DURATION = "12h"


@app.command()
def enable(
    port: Annotated[
        int, typer.Option(min=1, max=65535, help="HTTPS port on every manager.")
    ] = DEFAULT_PORT,
    host: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Serve it through the ingress under this name. The port then accepts only nodes.",
        ),
    ] = "",
    acme: Annotated[
        bool, typer.Option("--acme", help="Obtain the certificate for --host through ACME.")
    ] = False,
    tls_secret: Annotated[
        str,
        typer.Option(metavar="SECRET", help="Secret with tls.crt and tls.key for --host."),
    ] = "",
    allow_host: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="DNS name that points to the managers. Repeatable."),
    ] = None,
) -> None:
    """Serve the dashboard over HTTPS. This replaces all earlier dashboard settings."""
    if acme and tls_secret:
        raise InvalidInput("--acme cannot be combined with --tls-secret", remedy="choose one")
    if (acme or tls_secret) and not host:
        raise InvalidInput("--acme and --tls-secret require --host", remedy="add --host NAME")
    settings = DashboardSettings(
        enabled=True,
        port=port,
        host=ascii_host(host),
        allowed_hosts=map(ascii_host, allow_host or ()),
    )
    if acme:
        settings.tls.acme = True
    elif tls_secret:
        settings.tls.secret = tls_secret
    with SyncClient.connect() as client:
        client.access_rules("")  # fails on a leader that would store the setting but not serve it
        client.update_cluster(ClusterSpec(dashboard=settings))
        record_public_addresses(client)
        write_lines(dashboard_urls(settings, client.nodes().nodes))
    render.note("To log in, run: swarmpy dashboard login")


@app.command()
def disable() -> None:
    """Stop serving the dashboard, and end all its sessions."""
    with SyncClient.connect() as client:
        client.update_cluster(ClusterSpec(dashboard=DashboardSettings()))
    render.echo("The dashboard is disabled")


@app.command()
@with_flags
def status(flags: InspectFlags) -> None:
    """Show the dashboard's addresses, and check from this host that each manager serves it."""
    with SyncClient.connect() as client:
        cluster, nodes = client.cluster(), list(client.nodes().nodes)
        problems = client.health().problems if cluster.spec.dashboard.host else ()
    settings = cluster.spec.dashboard
    report: dict[str, Any] = {"enabled": settings.enabled, "urls": [], "managers": []}
    report["problems"] = [item.cause for item in problems if item.id == ROUTE_ID]
    if settings.enabled:
        managers = [node for node in nodes if node.manager.api_address]
        with ThreadPoolExecutor() as pool:
            report["managers"] = list(pool.map(lambda node: _probe(cluster, node), managers))
        report["urls"] = dashboard_urls(settings, nodes)
        report["certificate"] = settings.tls.WhichOneof("certificate") or "cluster"
    if flags.output is not Format.TABLE:
        render.dump(report, flags.output)
    elif not settings.enabled:
        render.echo("The dashboard is disabled. To enable it, run: swarmpy dashboard enable")
    else:
        source = {"acme": "ACME", "secret": f"secret {settings.tls.secret}"}
        rows = [
            ["Dashboard:", "enabled"],
            *(["URL:", url] for url in report["urls"]),
            ["Certificate:", source.get(report["certificate"], "cluster CA (swarmpy swarm ca)")],
            *(
                ["Manager:", f"{item['hostname']}: {item['error'] or 'serving'}"]
                for item in report["managers"]
            ),
            *(["Problem:", f"{settings.host} {cause}"] for cause in report["problems"]),
        ]
        render.echo("\n".join(align_rows(rows)[0]))


def _probe(cluster: Cluster, node: Node) -> dict[str, str]:
    """Complete a TLS handshake with a manager's dashboard port, or report why that fails."""
    host = node.spec.public_address or split_address(node.manager.api_address)[0]
    address = host, port_of(cluster.spec.dashboard)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=trusted_roots(cluster).decode())
    result = {"hostname": node.description.hostname, "error": ""}
    try:
        with socket.create_connection(address, PROBE_TIMEOUT_S) as plain:
            tls.wrap_socket(plain, server_hostname=MANAGER_NAME).close()
    except OSError as error:
        result["error"] = f"not reachable from this host: {error.strerror or error}"
    return result


@app.command()
def login(
    account: Annotated[
        str,
        typer.Option(
            metavar="NAMESPACE:NAME", help="Service account to log in as. Default: yourself."
        ),
    ] = "",
) -> None:
    """Print a link that logs a browser in. It works once, within five minutes."""
    wanted = CredentialRequest.parse(account, SESSION_DURATION)
    with SyncClient.connect() as client:
        token = ""
        if account:
            token = client.create_account_token(
                wanted.namespace, wanted.name, ttl_s=wanted.ttl_s
            ).token
        link = client.create_dashboard_link(token=token)
    write_lines(link.urls[:1])
    remaining = time.remaining(link.expires_at_ms)
    render.note(f"The link logs in as {link.user}, once, within {remaining}.")


@app.command()
def token(
    account: Annotated[str, typer.Argument(metavar="NAMESPACE:NAME", help="A service account.")],
    duration: DurationOption = "720h",
) -> None:
    """Print a bearer token of an account, to paste into the login page.

    The Kubernetes and Docker APIs accept it too. Revoke it with swarmpy credential revoke.
    """
    if not account:
        raise InvalidInput("missing account: expected NAMESPACE:NAME")
    wanted = CredentialRequest.parse(account, duration)
    with SyncClient.connect() as client:
        issued = client.create_account_token(wanted.namespace, wanted.name, ttl_s=wanted.ttl_s)
    write_lines([issued.token])
