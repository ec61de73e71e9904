"""`swarmpy network`: manages networks and shows per-task traffic."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Annotated

import typer
from rich.filesize import decimal

from swarmpy import SyncClient
from swarmpy.cli.diagnose.network_doctor import doctor
from swarmpy.cli.flags.base import InspectFlags, ListFlags, with_flags
from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.lazy import group_app
from swarmpy.cli.local.locate import local_node_id
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import task_name
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.host_subnets import subnet_conflicts
from swarmpy.core.network.overlay import (
    MTU_OPTION,
    OVERLAY,
    attachment,
    is_encrypted,
    is_same_attachment,
)
from swarmpy.errors import AlreadyExists, InvalidInput, NotFound
from swarmpy.pb.control_pb2 import TaskUse
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec


@with_flags
def top(flags: ListFlags) -> None:
    """Display the current network traffic of each task, busiest first."""
    with SyncClient.connect() as client:
        tasks = {task.id: task for task in client.tasks()}
        hosts = {node.id: node.description.hostname for node in client.visible_nodes()}
        usages = [usage for usage in client.measure_tasks() if usage.task_id in tasks]
    columns: Columns[TaskUse] = {
        "TASK": lambda usage: task_name(tasks[usage.task_id]),
        "NODE": lambda usage: hosts.get(tasks[usage.task_id].node_id, ""),
        "RECEIVED/S": lambda usage: decimal(round(usage.received_bytes_per_s)),
        "SENT/S": lambda usage: decimal(round(usage.sent_bytes_per_s)),
    }
    usages.sort(key=lambda usage: -usage.received_bytes_per_s - usage.sent_bytes_per_s)
    render.listing(usages, columns, lambda usage: usage.task_id, flags)


app = group_app(
    "Manage networks and check connectivity between nodes.\n\nNETWORK is an "
    "ID, a unique ID prefix or a name."
)

_COLUMNS: Columns[Network] = {
    "ID": lambda row: row.id,
    "NAME": lambda row: row.spec.name,
    "DRIVER": lambda row: row.spec.driver or OVERLAY,
    "SUBNET": lambda row: ", ".join(filter(None, (row.subnet, row.ipv6_subnet))),
    "ENCRYPTED": lambda row: "yes" if is_encrypted(row.spec) else "no",
    "AGE": lambda row: time.age(row.created_at_ms),
}


@dataclass(frozen=True, slots=True)
class NetworkFlags:
    """Flags of `network create`."""

    driver: Annotated[
        str,
        typer.Option(
            "--driver",
            "-d",
            metavar="overlay|bridge|host",
            help="Network driver. Default: overlay, on every node that supports it.",
        ),
    ] = ""
    subnet: Annotated[
        list[str],
        typer.Option(
            metavar="CIDR",
            help="Subnet in CIDR format; at most one IPv4 and one IPv6 subnet. Default: "
            "allocated automatically.",
        ),
    ] = field(default_factory=list)
    ipv6: Annotated[bool, typer.Option("--ipv6", help="Enable IPv6 in addition to IPv4.")] = False
    internal: Annotated[
        bool, typer.Option("--internal", help="Restrict external access from the network.")
    ] = False
    attachable: Annotated[
        bool, typer.Option("--attachable", help="Allow standalone containers to attach.")
    ] = False
    opt: Annotated[
        list[str],
        typer.Option(
            "--opt",
            "-o",
            metavar="KEY=VALUE",
            help="Set a driver option (encrypted=false, mtu=1400). Can be repeated.",
        ),
    ] = field(default_factory=list)
    label: Annotated[
        list[str],
        typer.Option(
            "--label",
            "-l",
            metavar="KEY=VALUE",
            help="Set a label on the network. Can be repeated.",
        ),
    ] = field(default_factory=list)


@app.command("create")
@with_flags
def create(name: Annotated[str, typer.Argument(metavar="NAME")], flags: NetworkFlags) -> None:
    """Create a network."""
    spec = NetworkSpec(
        name=name,
        driver=flags.driver,
        ipv6=flags.ipv6,
        internal=flags.internal,
        attachable=flags.attachable,
        labels=pairs(flags.label),
    )
    _apply_subnets(flags.subnet, spec)
    _apply_options(flags.opt, spec)
    with SyncClient.connect() as client:
        render.echo(client.create_network(spec).id)


def _apply_subnets(subnets: Sequence[str], spec: NetworkSpec) -> None:
    for subnet in subnets:
        name = "ipv6_subnet" if ":" in subnet else "subnet"
        if getattr(spec, name):
            raise InvalidInput(
                f"--subnet {subnet}: a network can have only one IPv4 and one IPv6 subnet",
                remedy="create a separate network for each subnet",
            )
        setattr(spec, name, subnet)


def _apply_options(options: Sequence[str], spec: NetworkSpec) -> None:
    for text in options:
        key, _, value = text.partition("=")
        if key in {"mtu", MTU_OPTION} and value.isdigit():
            spec.mtu_bytes = int(value)
        elif key == "encrypted" and value in {"", "true", "false"}:
            spec.encrypted = value != "false"
        else:
            raise InvalidInput(
                f"--opt {text}: expected encrypted=true|false or mtu=BYTES",
                remedy="correct or remove the option",
            )


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List networks."""
    with SyncClient.connect() as client:
        networks = client.networks()
    render.listing(networks, _COLUMNS, lambda row: row.id, flags)


@app.command("inspect")
@with_flags
def inspect(
    network: Annotated[str, typer.Argument(metavar="NETWORK")], flags: InspectFlags
) -> None:
    """Display detailed information on a network.

    The output includes the attached tasks, their nodes and the encryption that each node uses.
    """
    with SyncClient.connect() as client:
        row = _find(client.networks(), network)
        tasks = client.tasks()
        found = client.visible_nodes()
    nodes = {node.id: node.description for node in found}
    attached = [
        {
            "task": task.id,
            "service": task.service_name,
            "address": assigned.address.partition("/")[0],
            **_ipv6(row, assigned.address.partition("/")[0]),
            "node": nodes[task.node_id].hostname,
            "encryption": nodes[task.node_id].encryption if is_encrypted(row.spec) else "",
        }
        for task in tasks
        for assigned in task.addresses
        if assigned.network_id == row.id and task.node_id in nodes
    ]
    details = plain(row) | {"attached": attached, "clashes": subnet_conflicts([row], found)}
    render.inspect(details, flags.output)


def _ipv6(network: Network, address: str) -> dict[str, str]:
    ipv6 = DualStack.of([network]).ipv6(address)
    return {"ipv6_address": ipv6} if ipv6 else {}


def _find(networks: Sequence[Network], reference: str) -> Network:
    found = [row for row in networks if reference in {row.spec.name, row.id}]
    found = found or [row for row in networks if row.id.startswith(reference)]
    if len(found) == 1:
        return found[0]
    what = f"{len(found)} networks have an ID" if found else "no network has a name or an ID"
    raise NotFound(f"{what} that starts with {reference!r}", remedy="swarmpy network ls")


@app.command("attach")
def attach(
    network: Annotated[str, typer.Argument(metavar="NETWORK")],
    name: Annotated[str, typer.Argument(metavar="NAME")],
    node: Annotated[
        str,
        typer.Option(
            help="Node that will run the containers. Default: the local node.", show_default=False
        ),
    ] = "",
) -> None:
    """Create a network attachment for standalone containers.

    Prints the value to pass to docker run --network. Repeating the command prints the same value.
    Remove the attachment with `swarmpy service rm NAME`.
    """
    node_ref = node or local_node_id()
    if not node_ref:
        raise InvalidInput("this host is not a swarm node", remedy="specify a node with --node")
    with SyncClient.connect() as client:
        spec = attachment(name, _find(client.networks(), network).spec, client.node(node_ref).id)
        try:
            client.create_service(spec)
        except AlreadyExists:
            if not is_same_attachment(client.service(name).spec, spec):
                raise
        client.wait_done(service=name)
        task = max(client.tasks(service=name), key=lambda item: item.created_at_ms)
    render.echo(f"container:{task.status.container_id}")


@app.command("rm")
def rm(networks: Annotated[list[str], typer.Argument(metavar="NETWORK...")]) -> None:
    """Remove one or more networks that no service uses."""
    with SyncClient.connect() as client:
        for network in networks:
            client.remove_network(network)
            render.echo(network)


app.command("doctor")(doctor)
app.command("top")(top)
