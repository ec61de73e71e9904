"""The node map, the list of nodes, and the page of one node with its actions."""

import math
from collections.abc import Iterator
from functools import partial

from google.protobuf.json_format import MessageToDict

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.enums import enum_value_name
from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import allocatable
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.status import load_of, name_of_task, node_status
from swarmpy.dashboard.views import (
    Field,
    Json,
    Offer,
    Params,
    View,
    ViewContext,
    map_in_steps,
    paged,
    permitted,
)
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    Availability,
    TaintEffect,
)

TABLES = ("nodes", "tasks")
LIST_NODES = AccessQuestion(verb="list", resource="nodes")
MAP_NODES_MAX = 12
MAP_TASKS_MAX = 60
"""Per node."""
ROLES = {"worker": NODE_ROLE_WORKER, "manager": NODE_ROLE_MANAGER}
JOIN_TOKEN_TTL_S = 3600.0


def _role(node: Node) -> str:
    return "manager" if node.HasField("manager") else "worker"


def node_row(state: SwarmState, node: Node) -> Json:
    load, capacity = state.derived(node, load_of), allocatable(node)
    return {
        "id": node.id,
        "name": node_name(node, node.id),
        "role": _role(node),
        "status": node_status(node),
        "address": node.status.address,
        "version": node.description.swarmpy_version,
        "task_count": len(load.tasks),
        "capacity": [capacity.nano_cpus / 1e9, capacity.memory_bytes],
        "reserved": [load.nano_cpus / 1e9, load.memory_bytes],
    }


async def _require_nodes(ctx: ViewContext) -> None:
    """Other accounts get only the names of nodes, which would make for a misleading page."""
    if not await ctx.permissions.allows(LIST_NODES):
        raise PermissionDenied(f"{ctx.session.user} may not list nodes")


def _sort_key(node: Node) -> tuple[bool, str, int, str]:
    """Nodes with problems come first. The length puts n2 before n10."""
    name = node.description.hostname
    return node_status(node).tone not in {"bad", "warn"}, _role(node), len(name), name


async def node_map(ctx: ViewContext) -> Json:
    """Return the nodes that most need attention, each with its tasks."""
    await _require_nodes(ctx)
    state = ctx.state
    ordered = sorted(state.nodes.values(), key=_sort_key)
    if len(ordered) > MAP_NODES_MAX:
        troubled = await map_in_steps(partial(_has_failing_tasks, state), ordered, step=5)
        ranks = {node.id: not flag for node, flag in zip(ordered, troubled, strict=True)}
        ordered.sort(key=lambda node: (_sort_key(node)[0], ranks[node.id]))
    return {
        "total": len(ordered),
        "nodes": [
            {
                **node_row(state, node),
                "tasks": [
                    {"id": task.id, "name": name_of_task(state, task), "status": status}
                    for task, status in state.derived(node, load_of).tasks[:MAP_TASKS_MAX]
                ],
            }
            for node in ordered[:MAP_NODES_MAX]
        ],
    }


def _has_failing_tasks(state: SwarmState, node: Node) -> bool:
    return bool(state.derived(node, load_of).tones["bad"])


async def nodes(ctx: ViewContext) -> Json:
    await _require_nodes(ctx)

    def text_of(node: Node) -> str:
        labels = " ".join(f"{key}={value}" for key, value in node.spec.labels.items())
        words = (node.description.hostname, node.status.address, _role(node), labels)
        return " ".join((*words, node_status(node).label))

    ordered = sorted(ctx.state.nodes.values(), key=_sort_key)
    return await paged(ctx, ordered, partial(node_row, ctx.state), text_of)


async def node(ctx: ViewContext) -> Json:
    await _require_nodes(ctx)
    found = ctx.state.node(ctx.params.text("id"))
    row, description = node_row(ctx.state, found), found.description
    return {
        **row,
        "availability": enum_value_name(Availability.DESCRIPTOR, found.spec.availability),
        "since_ms": found.status.since_ms,
        "engine": description.engine,
        "platform": f"{description.platform.os}/{description.platform.architecture}",
        "labels": sorted(f"{key}={value}" for key, value in found.spec.labels.items()),
        "taints": [
            f"{item.key}={item.value}:{enum_value_name(TaintEffect.DESCRIPTOR, item.effect)}"
            for item in found.spec.taints
        ],
        "shows_loss": await ctx.may_read(EVERYTHING),
        "offers": await permitted(ctx, row["name"], _offers(ctx.state, found)),
    }


async def what_if(ctx: ViewContext) -> Json:
    loss = await ctx.client.node_what_if(ctx.params.reference("id"))
    loss.ClearField("at_ms")  # so that an unchanged answer is not sent again
    return MessageToDict(
        loss, always_print_fields_with_no_presence=True, preserving_proto_field_name=True
    )


async def usage(ctx: ViewContext) -> Json:
    """Return the usage by node ID: the `used` and `total` cores, memory and disk of its host.

    A node that does not measure its host has only `used`, the cores and memory of its tasks.
    """
    history = await ctx.client.metric_history(nodes=True, latest_only=True, hosts=True)
    found: Json = {}
    for item in history.series:
        pair = [*item.cpu_cores[-1:], *item.memory_bytes[-1:]]
        if len(pair) == 2 and math.isfinite(sum(pair)):
            found[item.node_id] = {"used": pair}
    for node_id, host in history.hosts.items():
        found[node_id] = {
            "used": [round(host.cpu_used_cores, 2), host.memory_used_bytes, host.disk_used_bytes],
            "total": [host.cpu_cores, host.memory_bytes, host.disk_bytes],
        }
    return found


async def new_node(ctx: ViewContext) -> Json:
    role = Field(
        "role",
        "Role",
        "select",
        "worker",
        options=[("worker", "Worker"), ("manager", "Manager")],
        hint="A swarm needs three managers to survive the loss of one.",
    )
    offer = Offer(
        "add_node",
        "Add node",
        {},
        EVERYTHING,
        confirm="This creates a join token that admits one node within an hour.",
        fields=[role],
        submit="Show the command",
    )
    return {"offers": await permitted(ctx, "", [offer])}


async def add(client: Client, params: Params) -> Json:
    role = params.text("role")
    if role not in ROLES:
        raise InvalidInput("invalid parameter 'role': expected worker or manager")
    created = await client.create_token(ROLES[role], ttl_s=JOIN_TOKEN_TTL_S, uses=1)
    address = next(iter(created.join_addresses), "HOST:2377")
    return {
        "message": f"Add a {role}",
        "commands": [
            [
                "Run this as root on a host that has SwarmPy. It works once, within an hour, and "
                "is not shown again.",
                f"swarmpy join {address} --token {created.secret}",
            ],
            [
                "Or run this on your own machine. It installs SwarmPy and Docker over SSH.",
                f"swarmpy machine add root@HOST --role {role}",
            ],
        ],
    }


def _offers(state: SwarmState, node: Node) -> Iterator[Offer]:
    offer = partial(Offer, params={"id": node.id}, permission=EVERYTHING)
    if node.spec.availability in {AVAILABILITY_DRAIN, AVAILABILITY_PAUSE}:
        yield offer("activate_node", "Activate")
    if node.spec.availability != AVAILABILITY_DRAIN:
        effect = "Its tasks move to other nodes, and it gets no new ones until it is activated."
        if any(node.id in row.node_ids for row in state.tables["volumes"].values()):
            effect += " Volumes stay on this node, and tasks that are bound to them wait for it."
        yield offer("drain_node", "Drain", confirm=effect, danger=True)


async def drain(client: Client, params: Params) -> Json:
    updated = await client.update_node(params.reference("id"), availability=AVAILABILITY_DRAIN)
    return {"message": f"Draining {node_name(updated, updated.id)}"}


async def activate(client: Client, params: Params) -> Json:
    updated = await client.update_node(params.reference("id"), availability=AVAILABILITY_ACTIVE)
    return {"message": f"Activated {node_name(updated, updated.id)}"}


VIEWS = {
    "node_map": View(node_map, TABLES),
    "node_usage": View(usage, refresh_s=10),
    "node_what_if": View(what_if, refresh_s=10),
    "new_node": View(new_node),
    "nodes": View(nodes, TABLES),
    "node": View(node, (*TABLES, "volumes")),
}
ACTIONS = {"drain_node": drain, "activate_node": activate, "add_node": add}
