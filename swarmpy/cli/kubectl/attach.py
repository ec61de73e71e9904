"""`kubectl attach`: a part in what a container itself runs, its input and its output."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.pods import find_pods
from swarmpy.cli.kubectl.scope import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.until import wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.terminal import run_inside
from swarmpy.client.picture import Picture
from swarmpy.errors import Unhealthy, WrongState
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns import status_word
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.pod import pods
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()

UNDER_WAY = frozenset({"Pending", "ContainerCreating", "PodInitializing"})
BEGUN = frozenset({"Running", "Completed", "Error"})
StdinOption = Annotated[bool, typer.Option("--stdin", "-i", help="Send it stdin.")]
TtyOption = Annotated[bool, typer.Option("--tty", "-t", help="It has a terminal.")]


@app.command(cls=Verb)
def attach(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    interactive: StdinOption = False,
    tty: TtyOption = False,
    container: Annotated[
        str, typer.Option("--container", "-c", help="This one of the pod's, not the first.")
    ] = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Show what a container writes, and with -i send it what you type, until it ends."""
    with SyncClient.connect() as client:
        found = find_pods(client, pod, Wanted(namespace))[0]
        take_part(client, found, interactive=interactive, tty=tty, container=container)


def take_part(
    client: SyncClient, pod: Object, *, interactive: bool, tty: bool, container: str = ""
) -> None:
    """End with the exit code of the container. Of one that has ended, print what it wrote."""
    uid = pod["metadata"]["uid"]
    try:
        run_inside(client, uid, (), interactive=interactive, tty=tty, container=container)
    except WrongState:
        for answer in client.logs(uid, container=container):
            for line in answer.lines:
                render.say_raw(line.data)
        raise typer.Exit(client.task(uid).status.exit_code) from None


def begun(client: SyncClient, name: str, namespace: str, *, timeout_s: float) -> Object:
    """Return a new pod once its containers run, or have.

    Raises:
        Unhealthy: they cannot be made.
        TimedOut: they are not yet.
    """
    found: list[Object] = []

    def _is(about: Object) -> bool:
        return (about["name"], about["namespace"]) == (name, namespace)

    def is_so(picture: Picture) -> bool:
        found[:] = [one for one in pods(Swarm(picture)) if _is(one["metadata"])]
        word = status_word(found[0]) if found else "Pending"
        return word not in UNDER_WAY and not word.startswith("Init:")

    wait_until(client, find_kind("pod").tables, is_so, timeout_s=timeout_s, what="it runs")
    [pod] = found
    if status_word(pod) not in BEGUN:
        why = pod["status"].get("message", "")
        raise Unhealthy(f"pod {name}: {status_word(pod)}: {why}")
    return pod
