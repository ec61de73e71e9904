"""`kubectl run`: run an image in a single pod."""

from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.kubectl.debug.attach import (
    StdinOption,
    TtyOption,
    attach_to_pod,
    wait_for_pod_start,
)
from swarmpy.cli.kubectl.generators import GeneratorFlags, build_object, create_object
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.delete import TABLES, remove

app = verb()

START_TIMEOUT_S = 600.0
"""How long to wait for the pod to start, including the image pull."""


@app.command(cls=Verb)
@with_flags
def run(  # noqa: PLR0913, PLR0917  one for each flag
    name: Annotated[str, typer.Argument(metavar="NAME")],
    image: Annotated[str, typer.Option(help="Image to run.")],
    argv: Annotated[list[str] | None, typer.Argument(metavar="[-- ARGUMENT...]")] = None,
    is_command: Annotated[
        bool, typer.Option("--command", help="Use the arguments as the command, not as its args.")
    ] = False,
    env: Annotated[list[str] | None, typer.Option(metavar="NAME=VALUE")] = None,
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Port that the container listens on.")
    ] = 0,
    labels: Annotated[str, typer.Option("--labels", "-l", metavar="KEY=VALUE,...")] = "",
    restart: Annotated[str, typer.Option(metavar="Always|OnFailure|Never")] = "Always",
    interactive: StdinOption = False,
    tty: TtyOption = False,
    attached: Annotated[
        bool, typer.Option("--attach", help="Attach until the container exits. Implied by -i.")
    ] = False,
    removed: Annotated[bool, typer.Option("--rm", help="Delete the pod after it exits.")] = False,
    *,
    flags: GeneratorFlags,
) -> None:
    """Run an image in a single pod that no workload manages.

    Example: run -it --rm shell --image=busybox -- sh
    """
    attached |= interactive
    if removed and not attached:
        raise InvalidInput("--rm should only be used for attached containers", remedy="add -i")
    container: dict[str, Any] = {"name": name, "image": image}
    if attached:
        container |= {"stdin": interactive, "stdinOnce": interactive, "tty": tty}
    if argv:
        container["command" if is_command else "args"] = argv
    if env:
        variables = pairs(env)
        container["env"] = [{"name": key, "value": variables[key]} for key in variables]
    if port:
        container["ports"] = [{"containerPort": port}]
    pod = build_object("Pod", "v1", name, {"containers": [container], "restartPolicy": restart})
    pod["metadata"]["labels"] = pairs(labels.split(",")) if labels else {"run": name}
    create_object(pod, flags, quiet=attached)
    if attached and not flags.dry_run:
        _wait_and_attach(name, flags.namespace, interactive=interactive, tty=tty, removed=removed)


def _wait_and_attach(
    name: str, namespace: str, *, interactive: bool, tty: bool, removed: bool
) -> None:
    with SyncClient.connect() as client:
        try:
            pod = wait_for_pod_start(client, name, namespace, timeout_s=START_TIMEOUT_S)
            attach_to_pod(client, pod, interactive=interactive, tty=tty)
        finally:
            if removed:
                targets, selection = parse_targets(["pod", name]), Selection(namespace)
                cache = fetch_snapshot(client, targets, selection, TABLES)
                [(kind, found)] = select_objects(cache, targets, selection)
                client.run(remove(client.client, cache, kind, found))
                write_lines([f'pod "{name}" deleted'])
