"""Flags and arguments that most verbs share."""

from typing import Annotated

import typer

from swarmpy.cli.output import render
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE

NAMESPACE_VARIABLE = "SWARMPY_NAMESPACE"

NamespaceOption = Annotated[
    str,
    typer.Option(
        "--namespace", "-n", metavar="NAME", envvar=NAMESPACE_VARIABLE,
        help="Namespace (stack). Objects outside any stack are in default.",
    ),
]  # fmt: skip
SelectorOption = Annotated[
    str, typer.Option("--selector", "-l", metavar="LABELS", help="Label selector, such as app=web.")
]
TargetsArgument = Annotated[
    list[str],
    typer.Argument(metavar="KIND[/NAME]", help="Resources: KIND, KIND NAME... or KIND/NAME..."),
]
__all__ = [
    "DEFAULT_NAMESPACE",
    "NAMESPACE_VARIABLE",
    "NamespaceOption",
    "SelectorOption",
    "TargetsArgument",
    "print_none_found",
]


def print_none_found(namespace: str) -> None:
    """Print kubectl's "No resources found" message. An empty namespace means all namespaces."""
    where = f" in {namespace} namespace" if namespace else ""
    render.note(f"No resources found{where}.")
