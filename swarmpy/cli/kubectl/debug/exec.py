"""`kubectl exec`: run a command in a container on any node."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ProcessFlags
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.objects import find_task_id
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.terminal import exec_in_task
from swarmpy.kubernetes.encode.selectors import Selection

app = verb()


@app.command("exec", cls=Verb)
def exec_(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    argv: Annotated[list[str], typer.Argument(metavar="-- COMMAND...")],
    interactive: Annotated[
        bool, typer.Option("--stdin", "-i", help="Pass stdin to the command.")
    ] = False,
    tty: Annotated[bool, typer.Option("--tty", "-t", help="Allocate a TTY.")] = False,
    container: Annotated[
        str, typer.Option("--container", "-c", help="Container name. Default: the first container.")
    ] = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Run a command in a container and exit with its exit code.

    The name of a service or task, such as shop_web, also works. A service uses a ready task.
    """
    with SyncClient.connect() as client:
        exec_in_task(
            client,
            find_task_id(client, pod, Selection(namespace)),
            argv,
            ProcessFlags(container),
            interactive=interactive,
            tty=tty,
        )
