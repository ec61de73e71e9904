"""`swarmpy node`: manages the nodes of the swarm."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.token import ROLES
from swarmpy.cli.flags.base import (
    ADDS,
    InspectFlags,
    ListFlags,
    Texts,
    many,
    none,
    one_of,
    with_flags,
)
from swarmpy.cli.flags.parse import duration_s, pairs, taint
from swarmpy.cli.lazy import noun
from swarmpy.cli.local.socket import node_id_here
from swarmpy.cli.output import render, time
from swarmpy.cli.output.prompts import ask_about_local_data
from swarmpy.cli.output.serialize import plain, word
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.core.cluster.protocol_versions import UPGRADE_REMEDY
from swarmpy.core.model.node import is_incompatible
from swarmpy.pb.control_pb2 import NodeGossip
from swarmpy.pb.gossip_pb2 import GossipState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    AVAILABILITY_UNSPECIFIED,
    NODE_ROLE_MANAGER,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    Availability,
    NodeRole,
    NodeState,
)

app = noun("Manage nodes.\n\nNODE is an ID, a unique ID prefix or a hostname.")

NodeArgument = Annotated[str, typer.Argument(metavar="NODE")]
NodesArgument = Annotated[list[str], typer.Argument(metavar="NODE...")]
AVAILABILITIES = {
    "active": AVAILABILITY_ACTIVE,
    "pause": AVAILABILITY_PAUSE,
    "drain": AVAILABILITY_DRAIN,
}


@dataclass(frozen=True, slots=True)
class _Row:
    node: Node
    leads: bool
    reachable: bool
    is_here: bool
    gossip: NodeGossip | None

    @property
    def heard(self) -> str:
        """The node's gossip state and its age, for example "alive 12m"."""
        if self.gossip is None:
            return ""
        state = word(GossipState.DESCRIPTOR, self.gossip.state)
        return f"{state} {time.span(self.gossip.age_s)}"

    @property
    def availability(self) -> str:
        if self.node.in_maintenance:
            return "maintenance"
        return word(Availability.DESCRIPTOR, self.node.spec.availability)

    @property
    def role(self) -> str:
        role = word(NodeRole.DESCRIPTOR, self.node.role)
        if self.leads:
            return f"{role} (leader)"
        if self.node.HasField("manager") and not self.reachable:
            return f"{role} (unreachable)"
        return role


_COLUMNS: Columns[_Row] = {
    "ID": lambda row: row.node.id + (" *" if row.is_here else ""),
    "HOSTNAME": lambda row: row.node.description.hostname,
    "STATE": lambda row: _state(row.node),
    "GOSSIP": lambda row: row.heard,
    "AVAILABILITY": lambda row: row.availability,
    "ROLE": lambda row: row.role,
    "ADDRESS": lambda row: row.node.status.address,
    "ENGINE": lambda row: row.node.description.engine,
    "AGE": lambda row: time.age(row.node.created_at_ms),
}


def _state(node: Node) -> str:
    state = word(NodeState.DESCRIPTOR, node.status.state)
    if is_incompatible(node):
        return f"{state} (incompatible version)"
    if node.status.engine_silence:
        return f"{state} (engine unresponsive)"
    return f"{state} (disk full)" if node.status.disk_pressure else state


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List nodes in the swarm. The local node is marked with *."""
    with SyncClient.connect() as client:
        answer = client.nodes()
    here = node_id_here()
    gossip = {one.node_id: one for one in answer.gossip}
    rows = [
        _Row(
            node,
            leads=node.id == answer.leader_id,
            reachable=node.id in answer.manager_ids_reachable,
            is_here=node.id == here,
            gossip=gossip.get(node.id),
        )
        for node in sorted(answer.nodes, key=lambda node: (-node.role, node.description.hostname))
    ]
    render.listing(rows, _COLUMNS, lambda row: row.node.id, flags, _plainly)
    for node in filter(is_incompatible, answer.nodes):
        render.warn(f"{node.status.incompatibility}; {UPGRADE_REMEDY}")


def _plainly(row: _Row) -> dict[str, object]:
    extra = {"leader": row.leads, "self": row.is_here, "gossip": _gossip(row.gossip)}
    return {**plain(row.node), **extra}


@app.command("ps")
@with_flags
def ps(node: NodeArgument, flags: ListFlags) -> None:
    """List the tasks on a node."""
    with SyncClient.connect() as client:
        show_tasks(client, client.tasks(node=node), flags)


@app.command("inspect")
@with_flags
def inspect(node: NodeArgument, flags: InspectFlags) -> None:
    """Display detailed information on a node, including its gossip state."""
    with SyncClient.connect() as client:
        found, answer = client.node(node), client.nodes()
    gossip = next((one for one in answer.gossip if one.node_id == found.id), None)
    shown = {**plain(found), "gossip": _gossip(gossip)}
    render.inspect(shown, flags.output)


def _gossip(said: NodeGossip | None) -> dict[str, object] | None:
    """Return the gossip state, with the table hash in hex so that nodes are easy to compare."""
    if said is None:
        return None
    return {**plain(said), "table_hash": f"{said.table_hash:016x}"}


@dataclass(frozen=True, slots=True)
class UpdateFlags:
    """Flags of `node update`. Omitted flags leave the node unchanged."""

    availability: Annotated[
        str, typer.Option(metavar="active|pause|drain", help="Availability of the node.")
    ] = ""
    role: Annotated[str, typer.Option(metavar="worker|manager", help="Role of the node.")] = ""
    label: Annotated[Texts, many("KEY=VALUE", "Add or update a node label.", "--label", "-l")] = (
        none()
    )
    label_rm: Annotated[Texts, many("KEY", "Remove a node label.")] = none()
    taint: Annotated[
        Texts,
        many(
            "KEY[=VALUE]:EFFECT",
            "Add a taint that repels tasks without a matching toleration. EFFECT is "
            "no-schedule, prefer-no-schedule or no-execute, which also evicts running "
            "tasks.",
        ),
    ] = none()
    taint_rm: Annotated[Texts, many("KEY", "Remove a taint.")] = none()


@app.command("update", context_settings=ADDS)
@with_flags
def update(node: NodeArgument, flags: UpdateFlags) -> None:
    """Update a node's availability, role, labels or taints.

    As in Docker, flags that add a value also accept the suffix -add: --label-add is --label.
    """
    if flags == UpdateFlags():
        raise typer.BadParameter("nothing to change; see swarmpy node update --help")
    availability = AVAILABILITY_UNSPECIFIED
    if flags.availability:
        availability = one_of(AVAILABILITIES, flags.availability, "--availability")
    taints = [taint(one) for one in flags.taint]
    with SyncClient.connect() as client:
        if availability == AVAILABILITY_DRAIN:
            ask_about_local_data(client, [node])
        if availability or flags.role or flags.label or flags.label_rm:
            client.update_node(
                node,
                availability=availability,
                role=one_of(ROLES, flags.role, "--role") if flags.role else NODE_ROLE_UNSPECIFIED,
                labels_add=pairs(flags.label),
                labels_remove=flags.label_rm,
            )
        if taints or flags.taint_rm:
            client.taint_node(node, add=taints, remove=flags.taint_rm)
    render.say(f"{node} updated")


@app.command("promote")
def promote(nodes: NodesArgument) -> None:
    """Promote one or more nodes to manager."""
    _set_role(nodes, NODE_ROLE_MANAGER)


@app.command("demote")
def demote(nodes: NodesArgument) -> None:
    """Demote one or more nodes from manager to worker."""
    _set_role(nodes, NODE_ROLE_WORKER)


@app.command("drain")
def drain(
    nodes: NodesArgument,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            "-f",
            help="Drain without confirmation, even if the node holds volumes that cannot move.",
        ),
    ] = False,
) -> None:
    """Drain one or more nodes.

    Their tasks are rescheduled on other nodes, and they receive no new tasks.
    """
    with SyncClient.connect() as client:
        ask_about_local_data(client, nodes, force=force)
        for node in nodes:
            client.update_node(node, availability=AVAILABILITY_DRAIN)
            render.say(
                f"{node} is draining; to undo, run: swarmpy node update {node} "
                "--availability active"
            )


@app.command("maintenance")
def maintenance(
    node: NodeArgument,
    begin: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="TIME",
            help="Start of the window (e.g. 2026-12-01T22:00Z). Default: now.",
        ),
    ] = "",
    lasts: Annotated[
        str, typer.Option("--for", metavar="DURATION", help="Length of the window.")
    ] = "",
    clear: Annotated[bool, typer.Option("--clear", help="End or cancel the window.")] = False,
) -> None:
    """Schedule a maintenance window during which a node is drained."""
    if clear == bool(lasts) or (clear and begin):
        raise typer.BadParameter("specify either --for (optionally with --from) or --clear")
    with SyncClient.connect() as client:
        if clear:
            client.maintain_node(node, 0, 0)
            render.say(f"{node} has no maintenance window")
            return
        ask_about_local_data(client, [node], force=True)
        starts_ms = time.parse(begin) if begin else time.now_ms()
        ends_ms = starts_ms + round(duration_s(lasts) * 1000)
        client.maintain_node(node, starts_ms, ends_ms)
        render.say(f"{node} is drained from {time.moment(starts_ms)} to {time.moment(ends_ms)}")


@app.command("rm")
def rm(
    nodes: NodesArgument,
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Remove a node even if it is not down.")
    ] = False,
) -> None:
    """Remove one or more nodes that are down."""
    with SyncClient.connect() as client:
        for node in nodes:
            client.remove_node(node, force=force)
            render.say(node)


def _set_role(nodes: list[str], role: NodeRole.ValueType) -> None:
    with SyncClient.connect() as client:
        for node in nodes:
            client.update_node(node, role=role)
            render.say(f"{node} will become a {word(NodeRole.DESCRIPTOR, role)}")
