"""`kubectl config`: display the context and the namespace that the verbs use."""

import os
from typing import Annotated

import typer

from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NAMESPACE_VARIABLE
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import align_rows, write_lines
from swarmpy.client.transport.address import selected_context
from swarmpy.errors import InvalidInput

LOCAL_CONTEXT = "this machine's daemon"

app = verb()


@app.command(cls=Verb)
def config(
    words: Annotated[list[str], typer.Argument(metavar="current-context|get-contexts|view|...")],
    namespace: Annotated[str, typer.Option(help="Namespace for set-context.")] = "",
    _current: Annotated[bool, typer.Option("--current", "--minify", hidden=True)] = False,
) -> None:
    """Display the current context and namespace. To change the context, use swarmpy context."""
    context = selected_context()
    swarm = context.name if context else os.environ.get("SWARMPY_HOST") or LOCAL_CONTEXT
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
            remedy = "swarmpy context use NAME"
            raise InvalidInput("these commands do not read a kubeconfig", remedy=remedy)
