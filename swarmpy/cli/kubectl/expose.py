"""`kubectl expose`: create a Service for a workload or pod."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.making import MakingFlags, make, written
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.scope import TargetsArgument
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()


@dataclass(frozen=True, slots=True)
class ExposeFlags(MakingFlags):
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Service port. Default: the first container port.")
    ] = 0
    target_port: Annotated[
        str, typer.Option(metavar="PORT|NAME", help="Container port. Default: --port.")
    ] = ""
    protocol: Annotated[str, typer.Option(metavar="TCP|UDP|SCTP")] = "TCP"
    kind: Annotated[str, typer.Option("--type", metavar="ClusterIP|NodePort|LoadBalancer")] = (
        "ClusterIP"
    )
    name: Annotated[str, typer.Option(help="Service name. Default: the name of the resource.")] = ""


@app.command(cls=Verb)
@with_flags
def expose(targets: TargetsArgument, flags: ExposeFlags) -> None:
    """Create a Service for the pods of a deployment, or for one pod."""
    asked, wanted = read_targets(targets), Wanted(flags.namespace)
    with SyncClient.connect() as client:
        found = matching(look(client, asked, wanted), asked, wanted)
    for _, one in found:
        template = one["spec"].get("template", one)
        labels = {**template["metadata"].get("labels", {})}
        labels.pop("pod-template-hash", None)
        if not labels:
            raise InvalidInput("the pods have no labels to use as a selector", remedy="add a label")
        port: dict[str, Any] = {"port": flags.port or _port(template), "protocol": flags.protocol}
        if flags.target_port:
            is_number = flags.target_port.isdecimal()
            port["targetPort"] = int(flags.target_port) if is_number else flags.target_port
        name = flags.name or one["metadata"]["name"]
        spec = {"type": flags.kind, "selector": labels, "ports": [port]}
        make(written("Service", "v1", name, spec), flags)


def _port(template: Object) -> int:
    """Return the first declared container port. Raises InvalidInput if there is none."""
    for container in template["spec"]["containers"]:
        for port in container.get("ports", ()):
            return int(port["containerPort"])
    raise InvalidInput("couldn't find port via --port flag or introspection", remedy="--port 80")
