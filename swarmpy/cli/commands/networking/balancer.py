"""`swarmpy balancer`: manages load balancers, which select tasks by label."""

import contextlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import AcceptOption, InspectFlags, ListFlags, YesOption, with_flags
from swarmpy.cli.flags.parse import attachment, pairs
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.protocol import PROTOCOLS, TCP
from swarmpy.core.network.ports import protocol_suffix
from swarmpy.pb.control_pb2 import LoadBalancerSummary
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_LOCAL_ONLY,
    ENDPOINT_MODE_DNS,
    BalancedPort,
    LoadBalancerSpec,
    TaskWeight,
)

app = group_app(
    "Manage load balancers.\n\nA load balancer provides one DNS name and "
    "virtual IP for all ready tasks that match a label selector."
)

_PORT = re.compile(
    r"(?:(\d{1,5}|auto)@)?(\d{1,5})(?::([a-z0-9-]+))?" + f"(?:/({'|'.join(PROTOCOLS)}))?",
    re.IGNORECASE,
)
_WEIGHT = re.compile(r"([^=]+)=(.*):(\d{1,9})")
AFFINITY_S = 10_800
"""The Kubernetes default for the session affinity timeout."""
BalancerArgument = Annotated[str, typer.Argument(metavar="BALANCER")]


def _parse_port(text: str) -> BalancedPort:
    """Parse `[PUBLISHED@]PORT[:TARGET][/udp|/sctp]`; TARGET is a port number or name."""
    match = _PORT.fullmatch(text)
    if match is None:
        raise typer.BadParameter(
            f"invalid port {text!r}: expected a value such as 80, 80:8080, 80:http or 8080@80"
        )
    published, port, target, protocol = match.groups()
    return BalancedPort(
        protocol=PROTOCOLS[(protocol or TCP).lower()],
        port=int(port),
        target=int(target) if target and target.isdecimal() else 0,
        target_name="" if not target or target.isdecimal() else target,
        published=int(published) if published and published.isdecimal() else 0,
        publish=bool(published),
    )


def _parse_weight(text: str) -> TaskWeight:
    """Parse `LABEL=VALUE:WEIGHT`."""
    match = _WEIGHT.fullmatch(text)
    if match is None:
        raise typer.BadParameter(f"invalid weight {text!r}: expected a value such as version=2:10")
    return TaskWeight(label=match[1], value=match[2], weight=int(match[3]))


def format_ports(ports: Iterable[BalancedPort]) -> str:
    """Format ports in the syntax of --port: `8080@80:http, 53/udp`."""
    return ", ".join(
        (f"{port.published}@" if port.published else "")
        + str(port.port)
        + (f":{port.target_name or port.target}" if port.target_name or port.target else "")
        + protocol_suffix(port.protocol)
        for port in ports
    )


_COLUMNS: Columns[LoadBalancerSummary] = {
    "ID": lambda row: row.load_balancer.id,
    "NAME": lambda row: row.load_balancer.spec.name,
    "SELECTOR": lambda row: ",".join(
        f"{key}={value}" for key, value in sorted(row.load_balancer.spec.selector.items())
    ),
    "TASKS": lambda row: str(row.tasks_ready),
    "PORTS": lambda row: format_ports(row.load_balancer.ports),
    "AGE": lambda row: time.age(row.load_balancer.created_at_ms),
    "MESSAGE": lambda row: row.trouble,
}


@dataclass(frozen=True, slots=True)
class BalancerFlags:
    """Flags of `balancer create`."""

    selector: Annotated[
        list[str],
        typer.Option(
            "--selector",
            "-s",
            metavar="LABEL=VALUE",
            help="Label that a task must have to be selected. Can be repeated.",
        ),
    ] = field(default_factory=list)
    port: Annotated[
        list[str],
        typer.Option(
            "--port",
            "-p",
            metavar="[PUBLISHED@]PORT[:TARGET][/udp|/sctp]",
            help="Port to expose. 80:http forwards port 80 to the tasks' port named http; "
            "8080@80 or auto@80 also publishes it on every node. Can be repeated.",
        ),
    ] = field(default_factory=list)
    network: Annotated[
        list[str],
        typer.Option(
            metavar="NAME[:ALIAS,...]",
            help="Network to attach the load balancer to. Can be repeated.",
        ),
    ] = field(default_factory=list)
    weight: Annotated[
        list[str],
        typer.Option(
            metavar="LABEL=VALUE:WEIGHT",
            help="Relative share of connections for tasks with this label. Can be repeated.",
        ),
    ] = field(default_factory=list)
    dns: Annotated[
        bool,
        typer.Option(
            "--dns", help="Resolve the name to the task addresses instead of a virtual IP."
        ),
    ] = False
    affinity: Annotated[
        bool,
        typer.Option("--affinity", help="Send each client to the same task (session affinity)."),
    ] = False
    local_only: Annotated[
        bool,
        typer.Option(
            "--local-only",
            help="Forward published ports only to tasks on the node that receives the connection.",
        ),
    ] = False
    unready: Annotated[
        bool, typer.Option("--unready", help="Include tasks that are not ready.")
    ] = False
    external_address: Annotated[
        list[str],
        typer.Option(
            metavar="IP",
            help="External IP address on which the ports are also served, by any node that "
            "receives its traffic. Can be repeated.",
        ),
    ] = field(default_factory=list)
    external_name: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Make the name a DNS alias for this external name instead of selecting tasks.",
        ),
    ] = ""
    label: Annotated[
        list[str],
        typer.Option(
            "--label",
            "-l",
            metavar="KEY=VALUE",
            help="Set a label on the load balancer. Can be repeated.",
        ),
    ] = field(default_factory=list)


@app.command("create")
@with_flags
def create(
    name: Annotated[str, typer.Argument(metavar="NAME")],
    flags: BalancerFlags,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Create a load balancer."""
    spec = LoadBalancerSpec(
        name=name,
        labels=pairs(flags.label),
        selector=pairs(flags.selector),
        ports=[_parse_port(text) for text in flags.port],
        networks=[attachment(text) for text in flags.network],
        weights=[_parse_weight(text) for text in flags.weight],
        unready=flags.unready,
        external_name=flags.external_name,
        external_addresses=flags.external_address,
    )
    if flags.affinity:
        spec.affinity_s = AFFINITY_S
    if flags.local_only:
        spec.client_address = CLIENT_ADDRESS_LOCAL_ONLY
    if flags.dns:
        spec.mode = ENDPOINT_MODE_DNS
    with SyncClient.connect() as client:
        render.echo(
            Guard(yes=yes, accept=accept).run(partial(client.create_load_balancer, spec)).id
        )


@app.command("select")
def select(
    balancer: BalancerArgument,
    selector: Annotated[list[str], typer.Argument(metavar="LABEL=VALUE...")],
) -> None:
    """Replace the selector of a load balancer.

    Use this to switch a blue-green deployment. Established connections are not interrupted.
    """
    with _edit_spec(balancer) as spec:
        spec.ClearField("selector")
        spec.selector.update(pairs(selector))


@app.command("weigh")
def weigh(
    balancer: BalancerArgument,
    weights: Annotated[list[str] | None, typer.Argument(metavar="[LABEL=VALUE:WEIGHT...]")] = None,
) -> None:
    """Set the traffic weights of a load balancer.

    A task with a listed label receives new connections in proportion to its weight; other tasks
    have weight 1. Without arguments, the weights are cleared. Established connections are not
    interrupted.
    """
    with _edit_spec(balancer) as spec:
        spec.ClearField("weights")
        spec.weights.extend(map(_parse_weight, weights or []))


@contextlib.contextmanager
def _edit_spec(reference: str) -> Iterator[LoadBalancerSpec]:
    """Yield a load balancer's spec to edit, then update it and print its ready task count."""
    with SyncClient.connect() as client:
        current = client.load_balancer(reference).load_balancer
        yield current.spec
        client.update_load_balancer(current.spec, version=current.version)
        updated = client.load_balancer(current.id)
    render.echo(
        f"{current.spec.name}: {updated.tasks_ready} tasks"
        + (updated.trouble and f"; {updated.trouble}")
    )


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List load balancers."""
    with SyncClient.connect() as client:
        balancers = client.load_balancers()
    render.listing(balancers, _COLUMNS, lambda row: row.load_balancer.id, flags)


@app.command("inspect")
@with_flags
def inspect(balancer: BalancerArgument, flags: InspectFlags) -> None:
    """Display detailed information on a load balancer."""
    with SyncClient.connect() as client:
        render.inspect(client.load_balancer(balancer), flags.output)


@app.command("rm")
def rm(balancers: Annotated[list[str], typer.Argument(metavar="BALANCER...")]) -> None:
    """Remove one or more load balancers. Their tasks keep running."""
    with SyncClient.connect() as client:
        for balancer in balancers:
            client.remove_load_balancer(balancer)
            render.echo(balancer)
