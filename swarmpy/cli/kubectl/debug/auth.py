"""`kubectl auth`: inspect permissions and the current identity."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.generators import resolve_resource
from swarmpy.cli.kubectl.verb import Verb
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.pb.access_pb2 import AccessQuestion

app = group_app("Inspect permissions and the current identity.")
AsOption = Annotated[
    str,
    typer.Option(
        "--as",
        metavar="USER",
        help="Check as system:serviceaccount:NAMESPACE:NAME. Default: the current user.",
    ),
]


@app.command("can-i", cls=Verb)
def can_i(  # noqa: PLR0913, PLR0917  one for each flag
    verb: Annotated[str, typer.Argument(metavar="VERB", show_default=False)] = "",
    resource: Annotated[str, typer.Argument(metavar="KIND[/NAME]", show_default=False)] = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    everywhere: Annotated[bool, typer.Option("--all-namespaces", "-A")] = False,
    subresource: Annotated[str, typer.Option(metavar="log|exec|scale")] = "",
    user: AsOption = "",
    quiet: Annotated[
        bool, typer.Option("--quiet", "-q", help="Print nothing; only set the exit code.")
    ] = False,
    list_rules: Annotated[bool, typer.Option("--list", help="List all allowed actions.")] = False,
) -> None:
    """Check whether an action is allowed. If not, print the missing rule and exit with code 1.

    Example: auth can-i delete pods -n shop
    """
    if list_rules == bool(verb) or bool(verb) != bool(resource):
        raise typer.BadParameter("expected either VERB and KIND, or --list")
    if list_rules:
        _list_rules("" if everywhere else namespace, user)
        return
    resource_type, _, name = resource.partition("/")
    plural = resolve_resource(resource_type)[0]
    is_namespaced = not everywhere and (plural == "*" or find_kind(resource_type).has_namespace)
    question = AccessQuestion(
        verb=verb,
        resource="/".join(filter(None, (plural, subresource))),
        namespace=namespace if is_namespaced else "",
        name=name,
    )
    with SyncClient.connect() as client:
        response = client.check_access(question, account=user)
    if not quiet:
        write_lines(
            [
                "yes"
                if response.allowed
                else f"no - no role of {response.user} has {response.missing}"
            ]
        )
    if not response.allowed:
        raise typer.Exit(1)


def _list_rules(namespace: str, user: str) -> None:
    with SyncClient.connect() as client:
        rules = client.access_rules(namespace, account=user)
    rows = [
        [
            f"{resource}.{group}" if group else resource,
            f"[{' '.join(rule.names)}]",
            f"[{' '.join(rule.verbs)}]",
        ]
        for rule in rules
        for resource in rule.resources
        for group in rule.groups
    ]
    write_lines(align_rows([["Resources", "Resource Names", "Verbs"], *sorted(rows)], gap="   ")[0])


@app.command("whoami", cls=Verb)
def whoami(user: AsOption = "") -> None:
    """Print the current user."""
    with SyncClient.connect() as client:
        name = client.check_access(account=user).user
    write_lines([name or "administrator (full access through the local daemon or a manager)"])
