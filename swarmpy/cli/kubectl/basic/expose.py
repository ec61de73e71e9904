"""`kubectl expose`: create a Service for a workload or pod."""

from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import YesOption, with_flags
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import TargetsArgument
from swarmpy.cli.kubectl.generators import GeneratorFlags, build_object, create_object
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.selectors import Selection

app = verb()


@dataclass(frozen=True, slots=True)
class ExposeFlags(GeneratorFlags):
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
    yes: YesOption = False


@app.command(cls=Verb)
@with_flags
def expose(targets: TargetsArgument, flags: ExposeFlags) -> None:
    """Create a Service for the pods of a deployment, or for one pod."""
    parsed_targets, selection = parse_targets(targets), Selection(flags.namespace)
    guard = Guard(yes=flags.yes or flags.dry_run)
    with SyncClient.connect() as client:
        found = select_objects(
            fetch_snapshot(client, parsed_targets, selection), parsed_targets, selection
        )
    for _, obj in found:
        template = obj["spec"].get("template", obj)
        labels = {**template["metadata"].get("labels", {})}
        labels.pop("pod-template-hash", None)
        if not labels:
            raise InvalidInput("the pods have no labels to use as a selector", remedy="add a label")
        port: dict[str, Any] = {
            "port": flags.port or _first_container_port(template),
            "protocol": flags.protocol,
        }
        if flags.target_port:
            is_number = flags.target_port.isdecimal()
            port["targetPort"] = int(flags.target_port) if is_number else flags.target_port
        name = flags.name or obj["metadata"]["name"]
        spec = {"type": flags.kind, "selector": labels, "ports": [port]}
        create_object(build_object("Service", "v1", name, spec), flags, guard=guard)


def _first_container_port(template: Object) -> int:
    """Return the first declared container port. Raises InvalidInput if there is none."""
    for container in template["spec"]["containers"]:
        for port in container.get("ports", ()):
            return int(port["containerPort"])
    raise InvalidInput("couldn't find port via --port flag or introspection", remedy="--port 80")
