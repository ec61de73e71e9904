"""`kubectl config`: display the only context, which is set by environment variables."""

from __future__ import annotations

import os
from typing import Annotated

import typer

from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NAMESPACE_VARIABLE
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.errors import InvalidInput

LOCAL_CONTEXT = "this machine's daemon"

app = verb()


@app.command(cls=Verb)
def config(
    words: Annotated[list[str], typer.Argument(metavar="current-context|get-contexts|view|...")],
    namespace: Annotated[str, typer.Option(help="Namespace for set-context.")] = "",
    _current: Annotated[bool, typer.Option("--current", "--minify", hidden=True)] = False,
) -> None:
    """Display the current swarm and namespace. Both come from the environment, not from a file."""
    swarm = os.environ.get("SWARMPY_HOST") or LOCAL_CONTEXT
    match words:
        case ["current-context"]:
            write_lines([swarm])
        case ["get-contexts" | "view"]:
            current_namespace = os.environ.get(NAMESPACE_VARIABLE) or DEFAULT_NAMESPACE
            write_lines(
                align_rows([["CURRENT", "NAME", "NAMESPACE"], ["*", swarm, current_namespace]])[0]
            )
        case ["set-context", *_] if namespace:
            remedy = f"export {NAMESPACE_VARIABLE}={namespace}"
            raise InvalidInput("the namespace is set by an environment variable", remedy=remedy)
        case _:
            remedy = "export SWARMPY_HOST=HOST:2378 SWARMPY_IDENTITY=FILE"
            raise InvalidInput("the swarm is selected by environment variables", remedy=remedy)
