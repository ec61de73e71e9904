"""`swarmpy registry`: manages the credentials that nodes use to pull images."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.flags.parse import read_input_text
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.pb.objects_pb2 import RegistryCredential

app = group_app(
    "Manage registry credentials.\n\nA password is sent only to nodes that "
    "have a task which uses it."
)

_COLUMNS: Columns[RegistryCredential] = {
    "REGISTRY": lambda row: row.registry,
    "USER": lambda row: row.username,
    "AGE": lambda row: time.age(row.updated_at_ms),
    "NAMESPACE": lambda row: row.namespace or "(all)",
}

RegistryArgument = Annotated[
    str, typer.Argument(metavar="REGISTRY", help="HOST[:PORT][/PATH]; the longest match is used.")
]
NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", help="The stack or namespace that owns the login.")
]


@app.command("login")
def login(
    registry: RegistryArgument,
    username: Annotated[str, typer.Option("--username", "-u", help="Username.")],
    password_stdin: Annotated[
        bool,
        typer.Option(
            "--password-stdin", help="Read the password from stdin instead of prompting for it."
        ),
    ] = False,
    no_verify: Annotated[
        bool, typer.Option("--no-verify", help="Store the credentials without trying them.")
    ] = False,
    namespace: NamespaceOption = "",
) -> None:
    """Verify and store the credentials that nodes use to pull from a registry.

    Without --namespace, all stacks can use them. If the registry cannot be reached,
    they are stored with a warning.
    """
    if password_stdin:
        password = read_input_text("-").rstrip("\r\n")
    else:
        password = typer.prompt("Password", hide_input=True, err=True)
    with SyncClient.connect() as client:
        row = client.login_registry(
            registry, username, password, verify=not no_verify, namespace=namespace
        )
    render.echo(f"{row.registry} as {row.username}")


@app.command("ls")
@with_flags
def ls(flags: ListFlags, namespace: NamespaceOption = "") -> None:
    """List registry credentials. Passwords are never shown."""
    with SyncClient.connect() as client:
        registries = client.registries(namespace=namespace)
    render.listing(registries, _COLUMNS, lambda row: row.registry, flags)


@app.command("rm")
def rm(
    registries: Annotated[list[str], typer.Argument(metavar="REGISTRY...")],
    namespace: NamespaceOption = "",
) -> None:
    """Remove the credentials of one or more registries."""
    with SyncClient.connect() as client:
        for registry in registries:
            client.logout_registry(registry, namespace=namespace)
            render.echo(registry)
