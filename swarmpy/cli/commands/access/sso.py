"""`swarmpy sso`: sets up single sign-on with an OpenID Connect provider."""

from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, InspectFlags, with_flags
from swarmpy.cli.flags.parse import duration_s, read_input_file, read_input_text
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import align_rows
from swarmpy.core.auth import sso
from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.core.cluster.dashboard import dashboard_urls
from swarmpy.errors import InvalidInput, Unhealthy
from swarmpy.pb.sso_pb2 import SsoSettings, SsoStatus
from swarmpy.security.certificates import digest_of

app = group_app(
    "Set up single sign-on with OpenID Connect.\n\nPeople then log in to the dashboard and with "
    "swarmpy login. Role bindings name them as oidc:EMAIL, and their groups as oidc:GROUP."
)


@app.command("set")
def set_(  # noqa: PLR0913  one for each flag
    *,
    issuer: Annotated[str, typer.Option(metavar="URL", help="The provider's issuer URL.")],
    client_id: Annotated[str, typer.Option(metavar="ID", help="The swarm's client ID.")],
    client_secret_stdin: Annotated[
        bool,
        typer.Option(
            "--client-secret-stdin",
            help="Read the client secret from stdin. Omit it for a public client.",
        ),
    ] = False,
    username_claim: Annotated[
        str, typer.Option(metavar="CLAIM", help="Claim that names a person.")
    ] = sso.EMAIL,
    groups_claim: Annotated[
        str, typer.Option(metavar="CLAIM", help="Claim that lists a person's groups.")
    ] = sso.GROUPS,
    scope: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME",
            help="Scope to request besides openid. Repeatable. Default: email, profile, and "
            "groups if the provider offers it.",
        ),
    ] = None,
    duration: Annotated[
        str, typer.Option(metavar="TIME", help="Lifetime of a credential, from 1m to 12h.")
    ] = "1h",
    ca_file: Annotated[
        str, typer.Option(metavar="FILE", help="Root certificates of a private provider, as PEM.")
    ] = "",
) -> None:
    """Check the provider and store its settings. This replaces all earlier ones."""
    if not (ttl_s := duration_s(duration)):
        raise InvalidInput(f"invalid duration {duration!r}: expected 1m to 12h")
    secret = read_input_text("-").strip() if client_secret_stdin else ""
    if client_secret_stdin and not secret:
        raise InvalidInput("the client secret on stdin is empty", remedy="pipe it into the command")
    settings = SsoSettings(
        issuer=issuer,
        client_id=client_id,
        client_secret=secret,
        username_claim=username_claim,
        groups_claim=groups_claim,
        scopes=scope,
        credential_ttl_s=ttl_s,
        ca_certificates_pem=read_input_file(ca_file) if ca_file else b"",
    )
    with SyncClient.connect() as client:
        _print(_report(client, client.set_sso(settings)))
    render.note("Register the redirect URIs at the provider, and give a group a role:")
    render.note(
        "  swarmpy kubectl create rolebinding NAME -n NAMESPACE --clusterrole=edit "
        f"--group={sso.PREFIX}GROUP"
    )


@app.command()
@with_flags
def show(flags: InspectFlags) -> None:
    """Show the settings and the login command, and check the provider.

    The exit code is 4 if the leader cannot use the provider. The client secret is never shown.
    """
    with SyncClient.connect() as client:
        status = client.sso()
        report = _report(client, status) if status.HasField("settings") else {"enabled": False}
    if flags.output is not Format.TABLE:
        render.dump(report, flags.output)
    elif report["enabled"]:
        _print(report)
    else:
        render.echo("Single sign-on is off. To set it up, run: swarmpy sso set")
    if status.provider_error:
        raise Unhealthy(status.provider_error, remedy="nobody can sign in until this is resolved")


@app.command()
def rm() -> None:
    """Turn single sign-on off, and end all credentials from it. Role bindings are kept."""
    with SyncClient.connect() as client:
        client.remove_sso()
    render.echo("Single sign-on is off")


def _report(client: SyncClient, status: SsoStatus) -> dict[str, Any]:
    settings, cluster, nodes = status.settings, client.cluster(), client.nodes().nodes
    dashboard = cluster.spec.dashboard
    urls = dashboard_urls(dashboard, nodes) if dashboard.enabled else []
    addresses = ",".join(filter(None, (one.raft_address for one in client_endpoints(nodes))))
    digest = digest_of(cluster.ca_certificate_pem)
    return {
        "enabled": True,
        "issuer": settings.issuer,
        "client_id": settings.client_id,
        "username_claim": settings.username_claim,
        "groups_claim": settings.groups_claim,
        "scopes": list(settings.scopes),
        "credential_ttl_s": settings.credential_ttl_s,
        "redirect_uris": [
            sso.login_redirect_uri(),
            *(url.removesuffix("/") + sso.DASHBOARD_CALLBACK for url in urls),
        ],
        "login_command": f"swarmpy login {addresses} --ca-digest sha256:{digest}",
        "provider_error": status.provider_error,
    }


def _print(report: dict[str, Any]) -> None:
    rows = [
        ["Issuer:", report["issuer"]],
        ["Client ID:", report["client_id"]],
        ["Username claim:", report["username_claim"]],
        ["Groups claim:", report["groups_claim"]],
        ["Scopes:", " ".join(report["scopes"]) or "default"],
        ["Credentials last:", time.format_duration(report["credential_ttl_s"])],
        *(["Redirect URI:", uri] for uri in report["redirect_uris"]),
        ["Login command:", report["login_command"]],
    ]
    render.echo("\n".join(align_rows(rows)[0]))
