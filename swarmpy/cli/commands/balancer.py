"""`swarmpy balancer`: names and addresses that lead to tasks by their labels."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import InspectFlags, ListFlags, with_flags
from swarmpy.cli.flags.parse import attachment, pairs
from swarmpy.cli.flags.ports import suffix
from swarmpy.cli.lazy import noun
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.protocol import PROTOCOLS, TCP
from swarmpy.pb.control_pb2 import LoadBalancerSummary
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_LOCAL_ONLY,
    ENDPOINT_MODE_DNS,
    BalancedPort,
    LoadBalancerSpec,
    TaskWeight,
)

app = noun("Load balancers: one name and address for all ready tasks with certain labels.")

_PORT = re.compile(
    r"(?:(\d{1,5}|auto)@)?(\d{1,5})(?::([a-z0-9-]+))?" + f"(?:/({'|'.join(PROTOCOLS)}))?",
    re.IGNORECASE,
)
_WEIGHT = re.compile(r"([^=]+)=(.*):(\d{1,9})")
AFFINITY_S = 10_800
"""As Kubernetes has it."""
_NAMED = Annotated[str, typer.Argument(metavar="BALANCER")]


def _port(text: str) -> BalancedPort:
    """Return the port of `[PUBLISHED@]PORT[:TARGET][/udp|/sctp]`; TARGET is a number or a name."""
    match = _PORT.fullmatch(text)
    if match is None:
        raise typer.BadParameter(f"{text!r} is not a port; write 80, 80:8080, 80:http or 8080@80")
    published, port, target, protocol = match.groups()
    return BalancedPort(
        protocol=PROTOCOLS[(protocol or TCP).lower()],
        port=int(port),
        target=int(target) if target and target.isdecimal() else 0,
        target_name="" if not target or target.isdecimal() else target,
        published=int(published) if published and published.isdecimal() else 0,
        publish=bool(published),
    )


def _weight(text: str) -> TaskWeight:
    """Return the weight of `LABEL=VALUE:WEIGHT`."""
    match = _WEIGHT.fullmatch(text)
    if match is None:
        raise typer.BadParameter(f"{text!r} is not a weight; write version=2:10")
    return TaskWeight(label=match[1], value=match[2], weight=int(match[3]))


def port_text(ports: Iterable[BalancedPort]) -> str:
    """Return ports as they are given: `8080@80:http, 53/udp`."""
    return ", ".join(
        (f"{one.published}@" if one.published else "")
        + str(one.port)
        + (f":{one.target_name or one.target}" if one.target_name or one.target else "")
        + suffix(one.protocol)
        for one in ports
    )


_COLUMNS: Columns[LoadBalancerSummary] = {
    "ID": lambda row: row.load_balancer.id,
    "NAME": lambda row: row.load_balancer.spec.name,
    "SELECTOR": lambda row: ",".join(
        f"{key}={value}" for key, value in sorted(row.load_balancer.spec.selector.items())
    ),
    "TASKS": lambda row: str(row.tasks_ready),
    "PORTS": lambda row: port_text(row.load_balancer.ports),
    "AGE": lambda row: time.age(row.load_balancer.created_at_ms),
    "TROUBLE": lambda row: row.trouble,
}


@dataclass(frozen=True, slots=True)
class BalancerFlags:
    """What a load balancer is."""

    selector: Annotated[
        list[str],
        typer.Option(
            "--selector", "-s", metavar="LABEL=VALUE", help="Of tasks; they must have all of these."
        ),
    ] = field(default_factory=list)
    port: Annotated[
        list[str],
        typer.Option(
            "--port",
            "-p",
            metavar="[PUBLISHED@]PORT[:TARGET][/udp|/sctp]",
            help="80:http leads from port 80 to the tasks' port http; 8080@80 or auto@80 also "
            "publishes it on every node. May be given often.",
        ),
    ] = field(default_factory=list)
    network: Annotated[
        list[str],
        typer.Option(metavar="NAME[:ALIAS,...]", help="Where its name and address are known."),
    ] = field(default_factory=list)
    weight: Annotated[
        list[str],
        typer.Option(
            metavar="LABEL=VALUE:WEIGHT",
            help="Tasks with this label get so many times as many connections as others.",
        ),
    ] = field(default_factory=list)
    dns: Annotated[
        bool, typer.Option("--dns", help="No address of its own: its name means the tasks.")
    ] = False
    affinity: Annotated[
        bool, typer.Option("--affinity", help="A client meets the same task each time.")
    ] = False
    local_only: Annotated[
        bool,
        typer.Option(
            "--local-only", help="Published ports lead to tasks of the node that was asked."
        ),
    ] = False
    unready: Annotated[
        bool, typer.Option("--unready", help="Tasks that are not ready are behind it, too.")
    ] = False
    external_address: Annotated[
        list[str],
        typer.Option(
            metavar="IP", help="Its ports answer there, too, on each node that is sent to it."
        ),
    ] = field(default_factory=list)
    external_name: Annotated[
        str, typer.Option(metavar="NAME", help="Instead of all that: its name means this one.")
    ] = ""
    label: Annotated[list[str], typer.Option("--label", "-l", metavar="KEY=VALUE")] = field(
        default_factory=list
    )


@app.command("create")
@with_flags
def create(name: Annotated[str, typer.Argument(metavar="NAME")], flags: BalancerFlags) -> None:
    """Make a load balancer."""
    spec = LoadBalancerSpec(
        name=name,
        labels=pairs(flags.label),
        selector=pairs(flags.selector),
        ports=[_port(text) for text in flags.port],
        networks=[attachment(text) for text in flags.network],
        weights=[_weight(text) for text in flags.weight],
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
        render.say(client.create_load_balancer(spec).id)


@app.command("select")
def select(
    balancer: _NAMED, selector: Annotated[list[str], typer.Argument(metavar="LABEL=VALUE...")]
) -> None:
    """Lead to the tasks with these labels from now on, and to no others: blue becomes green.

    Connections that are open go on.
    """
    with _changed(balancer) as spec:
        spec.ClearField("selector")
        spec.selector.update(pairs(selector))


@app.command("weigh")
def weigh(
    balancer: _NAMED,
    weights: Annotated[list[str] | None, typer.Argument(metavar="[LABEL=VALUE:WEIGHT...]")] = None,
) -> None:
    """Give tasks with a label so many times as many new connections as others, from now on.

    Without any weight, all tasks get the same again. Connections that are open go on.
    """
    with _changed(balancer) as spec:
        spec.ClearField("weights")
        spec.weights.extend(map(_weight, weights or []))


@contextlib.contextmanager
def _changed(balancer: str) -> Iterator[LoadBalancerSpec]:
    """Give a load balancer's spec to change; say who is behind it then."""
    with SyncClient.connect() as client:
        row = client.load_balancer(balancer).load_balancer
        yield row.spec
        client.update_load_balancer(row.spec, version=row.version)
        now = client.load_balancer(row.id)
    render.say(f"{row.spec.name}: {now.tasks_ready} tasks" + (now.trouble and f"; {now.trouble}"))


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List the load balancers, with how many tasks are behind each, or why none is."""
    with SyncClient.connect() as client:
        balancers = client.load_balancers()
    render.listing(balancers, _COLUMNS, lambda row: row.load_balancer.id, flags)


@app.command("inspect")
@with_flags
def inspect(balancer: _NAMED, flags: InspectFlags) -> None:
    """Print one load balancer, whole."""
    with SyncClient.connect() as client:
        render.inspect(client.load_balancer(balancer), flags.output)


@app.command("rm")
def rm(balancers: Annotated[list[str], typer.Argument(metavar="BALANCER...")]) -> None:
    """Forget load balancers; the tasks behind them stay."""
    with SyncClient.connect() as client:
        for balancer in balancers:
            client.remove_load_balancer(balancer)
            render.say(balancer)
