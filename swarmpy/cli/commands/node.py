"""`swarmpy node`: manages the nodes of the swarm."""

from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.token import ROLES
from swarmpy.cli.flags.base import (
    ACCEPT_ADD_SUFFIX,
    Format,
    FormatOption,
    InspectFlags,
    ListFlags,
    StringList,
    empty_list,
    parse_choice,
    repeatable,
    with_flags,
)
from swarmpy.cli.flags.parse import duration_s, labels, taint
from swarmpy.cli.lazy import group_app
from swarmpy.cli.local.locate import local_node_id, resolve_self
from swarmpy.cli.output import render, time
from swarmpy.cli.output.prompts import confirm_drain
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.volumes import (
    listed_volumes,
    report_left_behind,
    warn_about_old_hosts,
)
from swarmpy.core.cluster.protocol_versions import UPGRADE_REMEDY
from swarmpy.core.model.node import is_closed_for_reboot, is_incompatible, task_obstacle
from swarmpy.errors import NotFound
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

app = group_app(
    "Manage nodes.\n\nNODE is an ID, a unique ID prefix or a hostname. "
    "In inspect, ps, update and what-if, self is the local node."
)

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
    is_leader: bool
    reachable: bool
    is_local: bool
    gossip: NodeGossip | None

    @property
    def gossip_state(self) -> str:
        """The node's gossip state and its age, for example "alive 12m"."""
        if self.gossip is None:
            return ""
        state = enum_value_name(GossipState.DESCRIPTOR, self.gossip.state)
        return f"{state} {time.format_duration(self.gossip.age_s)}"

    @property
    def availability(self) -> str:
        if is_closed_for_reboot(self.node):
            return "reboot"
        if self.node.in_maintenance:
            return "maintenance"
        return enum_value_name(Availability.DESCRIPTOR, self.node.spec.availability)

    @property
    def role(self) -> str:
        role = enum_value_name(NodeRole.DESCRIPTOR, self.node.role)
        if self.is_leader:
            return f"{role} (leader)"
        if self.node.HasField("manager") and not self.reachable:
            return f"{role} (unreachable)"
        return role


_COLUMNS: Columns[_Row] = {
    "ID": lambda row: row.node.id + (" *" if row.is_local else ""),
    "HOSTNAME": lambda row: row.node.description.hostname,
    "STATE": lambda row: _state(row.node),
    "GOSSIP": lambda row: row.gossip_state,
    "AVAILABILITY": lambda row: row.availability,
    "ROLE": lambda row: row.role,
    "ADDRESS": lambda row: row.node.status.address,
    "ENGINE": lambda row: row.node.description.engine,
    "AGE": lambda row: time.age(row.node.created_at_ms),
    "VERSION": lambda row: row.node.description.swarmpy_version,
}


def _state(node: Node) -> str:
    state = enum_value_name(NodeState.DESCRIPTOR, node.status.state)
    if is_incompatible(node):
        return f"{state} (incompatible version)"
    if node.status.restart_announced_ms:
        return f"{state} (restarting)"
    if node.status.engine_silence:
        return f"{state} (engine unresponsive)"
    if task_obstacle(node):
        return f"{state} (cannot start tasks)"
    if node.status.disk_pressure:
        return f"{state} (disk full)"
    return f"{state} (low memory)" if node.status.memory_pressure else state


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List nodes in the swarm. The local node is marked with *."""
    with SyncClient.connect() as client:
        response = client.nodes()
    local_id = local_node_id()
    gossip = {entry.node_id: entry for entry in response.gossip}
    rows = [
        _Row(
            node,
            is_leader=node.id == response.leader_id,
            reachable=node.id in response.manager_ids_reachable,
            is_local=node.id == local_id,
            gossip=gossip.get(node.id),
        )
        for node in sorted(response.nodes, key=lambda node: (-node.role, node.description.hostname))
    ]
    render.listing(rows, _COLUMNS, lambda row: row.node.id, flags, _to_dict)
    for node in filter(is_incompatible, response.nodes):
        render.warn(f"{node.status.incompatibility}; {UPGRADE_REMEDY}")


def _to_dict(row: _Row) -> dict[str, object]:
    extra = {"leader": row.is_leader, "self": row.is_local, "gossip": _gossip_to_dict(row.gossip)}
    return {**plain(row.node), **extra}


@app.command("ps")
@with_flags
def ps(
    nodes: Annotated[list[str] | None, typer.Argument(metavar="[NODE...]")] = None,
    *,
    flags: ListFlags,
) -> None:
    """List the tasks on one or more nodes. The default is the local node."""
    with SyncClient.connect() as client:
        tasks = {
            task.id: task
            for node in nodes or ["self"]
            for task in client.tasks(node=resolve_self(client, node))
        }
        show_tasks(client, tasks.values(), flags)


@app.command("inspect")
@with_flags
def inspect(nodes: NodesArgument, flags: InspectFlags) -> None:
    """Display detailed information on one or more nodes, including their gossip state."""
    with SyncClient.connect() as client:
        found = [client.node(resolve_self(client, node)) for node in nodes]
        gossip = {entry.node_id: entry for entry in client.nodes().gossip}
    details = [{**plain(node), "gossip": _gossip_to_dict(gossip.get(node.id))} for node in found]
    render.inspect_all(details, flags.output)


@app.command("what-if")
def what_if(node: NodeArgument, output: FormatOption = Format.TABLE) -> None:
    """Show what the loss of a node would cost now, and how to recover.

    It lists the node's data with the age of each copy, and changes nothing. The exit code is 0
    whatever the cost is.
    """
    from swarmpy.cli.machine.route_names import warn_about_route_names  # noqa: PLC0415  slow to import
    from swarmpy.cli.output.what_if import print_loss  # noqa: PLC0415

    with SyncClient.connect() as client:
        reference = resolve_self(client, node)
        loss = client.node_what_if(reference)
        if output is Format.TABLE:
            print_loss(loss)
        else:
            render.inspect(loss, output)
        with suppress(NotFound):  # a removed node has no address
            warn_about_route_names(client, [client.node(reference)])


def _gossip_to_dict(gossip: NodeGossip | None) -> dict[str, object] | None:
    """Return the gossip state, with the table hash in hex so that nodes are easy to compare."""
    if gossip is None:
        return None
    return {**plain(gossip), "table_hash": f"{gossip.table_hash:016x}"}


@dataclass(frozen=True, slots=True)
class UpdateFlags:
    """Flags of `node update`. Omitted flags leave the node unchanged."""

    availability: Annotated[
        str, typer.Option(metavar="active|pause|drain", help="Availability of the node.")
    ] = ""
    role: Annotated[str, typer.Option(metavar="worker|manager", help="Role of the node.")] = ""
    label: Annotated[
        StringList, repeatable("KEY=VALUE", "Add or update a node label.", "--label", "-l")
    ] = empty_list()
    label_rm: Annotated[StringList, repeatable("KEY", "Remove a node label.")] = empty_list()
    taint: Annotated[
        StringList,
        repeatable(
            "KEY[=VALUE]:EFFECT",
            "Add a taint that repels tasks without a matching toleration. EFFECT is "
            "no-schedule, prefer-no-schedule or no-execute, which also evicts running "
            "tasks.",
        ),
    ] = empty_list()
    taint_rm: Annotated[StringList, repeatable("KEY", "Remove a taint.")] = empty_list()
    public_addr: Annotated[
        str | None,
        typer.Option(
            metavar="HOST",
            help="IP address or DNS name at which clients reach this manager; '' removes it.",
        ),
    ] = None


@app.command("update", context_settings=ACCEPT_ADD_SUFFIX)
@with_flags
def update(node: NodeArgument, flags: UpdateFlags) -> None:
    """Update a node's availability, role, labels, taints or public address.

    As in Docker, flags that add a value also accept the suffix -add: --label-add is --label.
    """
    if flags == UpdateFlags():
        raise typer.BadParameter("nothing to change; see swarmpy node update --help")
    availability = AVAILABILITY_UNSPECIFIED
    if flags.availability:
        availability = parse_choice(AVAILABILITIES, flags.availability, "--availability")
    taints = [taint(text) for text in flags.taint]
    with SyncClient.connect() as client:
        node = resolve_self(client, node)
        if availability == AVAILABILITY_DRAIN:
            confirm_drain(client, [node])
        has_address = flags.public_addr is not None
        if availability or flags.role or flags.label or flags.label_rm or has_address:
            client.update_node(
                node,
                availability=availability,
                role=parse_choice(ROLES, flags.role, "--role")
                if flags.role
                else NODE_ROLE_UNSPECIFIED,
                labels_add=labels(flags.label),
                labels_remove=flags.label_rm,
                public_address=flags.public_addr,
            )
        if taints or flags.taint_rm:
            client.taint_node(node, add=taints, remove=flags.taint_rm)
    render.echo(f"{node} updated")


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
            help="Drain without confirmation, even if volumes stay on the node.",
        ),
    ] = False,
    move_volumes: Annotated[
        bool,
        typer.Option(
            "--move-volumes",
            help="First move the pinned and slot volumes to other nodes, one task at a time.",
        ),
    ] = False,
    wait: Annotated[
        bool,
        typer.Option("--wait", help="Wait until it is empty; fail first if a task fits nowhere."),
    ] = False,
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="Limit for --wait.")
    ] = "1h",  # type: ignore[assignment]  # typer parses defaults as well
) -> None:
    """Drain one or more nodes.

    Their tasks are rescheduled on other nodes, and they receive no new tasks. A volume without a
    scope moves with its tasks, which keep running until it has been copied.
    """
    from swarmpy.cli.machine.drain import check_fit, wait_until_empty  # noqa: PLC0415

    with SyncClient.connect() as client:
        if wait:
            check_fit(client, nodes, move_volumes=move_volumes)
        awaited = {node: client.tasks(node=node) for node in nodes if wait}
        if move_volumes:
            from swarmpy.cli.commands.volume.move import move_off_nodes  # noqa: PLC0415

            move_off_nodes(client, nodes, force=force)
        confirm_drain(client, nodes, force=force)
        for node in nodes:
            client.update_node(node, availability=AVAILABILITY_DRAIN)
            render.echo(
                f"{node} is draining; to undo, run: swarmpy node update {node} "
                "--availability active"
            )
        for node, tasks in awaited.items():
            wait_until_empty(client, node, tasks, timeout)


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
    clear: Annotated[
        bool, typer.Option("--clear", help="End the window, or cancel a planned reboot.")
    ] = False,
) -> None:
    """Schedule a maintenance window during which a node is drained."""
    if clear == bool(lasts) or (clear and begin):
        raise typer.BadParameter("specify either --for (optionally with --from) or --clear")
    with SyncClient.connect() as client:
        if clear:
            client.maintain_node(node, 0, 0)
            render.echo(f"{node} has no maintenance window")
            return
        confirm_drain(client, [node], force=True)
        starts_ms = time.parse(begin) if begin else time.now_ms()
        ends_ms = starts_ms + round(duration_s(lasts) * 1000)
        client.maintain_node(node, starts_ms, ends_ms)
        render.echo(
            f"{node} is drained from {time.format_timestamp(starts_ms)} "
            f"to {time.format_timestamp(ends_ms)}"
        )


@app.command("rm")
def rm(
    nodes: NodesArgument,
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Remove a node even if it is not down.")
    ] = False,
) -> None:
    """Remove one or more nodes that are down, or declare a former manager's data lost."""
    with SyncClient.connect() as client:
        for node in nodes:
            try:
                volumes = listed_volumes(client, node=node)
            except NotFound:  # a restore has removed a former manager, and volumes still await it
                volumes = []
            client.remove_node(node, force=force)
            render.echo(node)
            report_left_behind(node, volumes)
            warn_about_old_hosts(f"unless it has run swarmpy leave, {node}")


def _set_role(nodes: list[str], role: NodeRole.ValueType) -> None:
    with SyncClient.connect() as client:
        for node in nodes:
            client.update_node(node, role=role)
            render.echo(f"{node} will become a {enum_value_name(NodeRole.DESCRIPTOR, role)}")
