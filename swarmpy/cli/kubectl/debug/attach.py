"""`kubectl attach`: connect to the input and output of a container's main process."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ProcessFlags
from swarmpy.cli.kubectl.flags import DEFAULT_NAMESPACE, NamespaceOption
from swarmpy.cli.kubectl.objects import find_pods, wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import render
from swarmpy.cli.output.terminal import exec_in_task
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.model.task import is_terminated
from swarmpy.errors import TaskRefused, TimedOut, Unhealthy, WrongState
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import pod_status_text
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.pods.pod import pods
from swarmpy.kubernetes.encode.selectors import Selection

app = verb()

STARTING_STATUSES = frozenset({"Pending", "ContainerCreating", "PodInitializing"})
STARTED_STATUSES = frozenset({"Running", "Completed", "Error"})
EXIT_REPORT_S = 10.0
"""How long a node may take to report that a container has exited."""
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
        found = find_pods(client, pod, Selection(namespace))[0]
        attach_to_pod(client, found, interactive=interactive, tty=tty, container=container)


def attach_to_pod(
    client: SyncClient, pod: Object, *, interactive: bool, tty: bool, container: str = ""
) -> None:
    """Attach and exit with the container's exit code. If it has already exited, print its logs."""
    uid = pod["metadata"]["uid"]
    try:
        exec_in_task(client, uid, (), ProcessFlags(container), interactive=interactive, tty=tty)
    except (WrongState, TaskRefused) as error:
        # The node refuses if the container has exited and the managers do not know it yet.
        if isinstance(error, TaskRefused) and not _ends_soon(client, uid):
            raise
        for response in client.logs(uid, container=container):
            for line in response.lines:
                render.echo_raw(line.data)
        raise typer.Exit(client.task(uid).status.exit_code) from None


def _ends_soon(client: SyncClient, task_id: str) -> bool:
    def has_ended(cache: ObjectCache) -> bool:
        return task_id in cache.tasks and is_terminated(cache.tasks[task_id])

    try:
        wait_until(client, ["tasks"], has_ended, timeout_s=EXIT_REPORT_S, description="it ended")
    except TimedOut:
        return False
    return True


def wait_for_pod_start(
    client: SyncClient, name: str, namespace: str, *, timeout_s: float
) -> Object:
    """Wait until the containers of a new pod have started, and return the pod.

    Raises:
        Unhealthy: the containers cannot be created.
        TimedOut: they did not start within `timeout_s`.
    """
    found: list[Object] = []

    def is_this_pod(metadata: Object) -> bool:
        return (metadata["name"], metadata["namespace"]) == (name, namespace)

    def has_started(cache: ObjectCache) -> bool:
        found[:] = [pod for pod in pods(ClusterView(cache)) if is_this_pod(pod["metadata"])]
        status = pod_status_text(found[0]) if found else "Pending"
        return status not in STARTING_STATUSES and not status.startswith("Init:")

    wait_until(
        client,
        find_kind("pod").tables,
        has_started,
        timeout_s=timeout_s,
        description=f"pod {name} started",
    )
    [pod] = found
    if pod_status_text(pod) not in STARTED_STATUSES:
        message = pod["status"].get("message", "")
        raise Unhealthy(f"pod {name}: {pod_status_text(pod)}: {message}")
    return pod
