"""`kubectl attach`: connect to the input and output of a container's main process."""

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
StdinOption = Annotated[bool, typer.Option("--stdin", "-i", help="Pass stdin to the container.")]
TtyOption = Annotated[bool, typer.Option("--tty", "-t", help="Treat stdin as a TTY.")]


@app.command(cls=Verb)
def attach(
    pod: Annotated[str, typer.Argument(metavar="POD | TYPE/NAME")],
    interactive: StdinOption = False,
    tty: TtyOption = False,
    container: Annotated[
        str, typer.Option("--container", "-c", help="Container name. Default: the first container.")
    ] = "",
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
) -> None:
    """Attach to a running container until it exits. With -i, also pass stdin to it."""
    with SyncClient.connect() as client:
        found = find_pods(client, pod, Wanted(namespace))[0]
        take_part(client, found, interactive=interactive, tty=tty, container=container)


def take_part(
    client: SyncClient, pod: Object, *, interactive: bool, tty: bool, container: str = ""
) -> None:
    """Attach and exit with the container's exit code. If it has already exited, print its logs."""
    uid = pod["metadata"]["uid"]
    try:
        run_inside(client, uid, (), interactive=interactive, tty=tty, container=container)
    except WrongState:
        for answer in client.logs(uid, container=container):
            for line in answer.lines:
                render.say_raw(line.data)
        raise typer.Exit(client.task(uid).status.exit_code) from None


def begun(client: SyncClient, name: str, namespace: str, *, timeout_s: float) -> Object:
    """Wait until the containers of a new pod have started, and return the pod.

    Raises:
        Unhealthy: the containers cannot be created.
        TimedOut: they did not start within `timeout_s`.
    """
    found: list[Object] = []

    def is_this_pod(metadata: Object) -> bool:
        return (metadata["name"], metadata["namespace"]) == (name, namespace)

    def has_started(picture: Picture) -> bool:
        found[:] = [pod for pod in pods(Swarm(picture)) if is_this_pod(pod["metadata"])]
        word = status_word(found[0]) if found else "Pending"
        return word not in UNDER_WAY and not word.startswith("Init:")

    wait_until(
        client,
        find_kind("pod").tables,
        has_started,
        timeout_s=timeout_s,
        what=f"pod {name} started",
    )
    [pod] = found
    if status_word(pod) not in BEGUN:
        why = pod["status"].get("message", "")
        raise Unhealthy(f"pod {name}: {status_word(pod)}: {why}")
    return pod
