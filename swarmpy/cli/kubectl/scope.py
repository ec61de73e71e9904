"""Options that most verbs have."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE

NAMESPACE_VARIABLE = "SWARMPY_NAMESPACE"

NamespaceOption = Annotated[
    str,
    typer.Option(
        "--namespace", "-n", metavar="NAME", envvar=NAMESPACE_VARIABLE,
        help="A stack; default: of none.",
    ),
]  # fmt: skip
SelectorOption = Annotated[
    str, typer.Option("--selector", "-l", metavar="LABELS", help="Only those with these labels.")
]
TargetsArgument = Annotated[
    list[str], typer.Argument(metavar="KIND[/NAME]", help="And more NAMEs of one KIND.")
]
__all__ = [
    "DEFAULT_NAMESPACE",
    "NAMESPACE_VARIABLE",
    "NamespaceOption",
    "SelectorOption",
    "TargetsArgument",
    "say_none_found",
]


def say_none_found(namespace: str) -> None:
    """Say so in kubectl's words; without a namespace they were looked for in all."""
    where = f" in {namespace} namespace" if namespace else ""
    typer.echo(f"No resources found{where}.", err=True)
