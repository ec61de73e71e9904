"""/nodes: list, inspect, update and remove."""

from collections.abc import Iterable, Mapping

from starlette.requests import Request
from starlette.responses import Response

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.dockerapi.errors import DockerError, rpc_error
from swarmpy.dockerapi.swarm.cluster import tls_info
from swarmpy.dockerapi.swarm.exchange import (
    Filters,
    body_of,
    client_of,
    encode,
    find,
    flag,
    meta,
    require_version,
    respond,
    respond_list,
    version_of,
)
from swarmpy.dockerapi.swarm.from_native import generic_resources
from swarmpy.dockerapi.swarm.schema import NODE_SPEC, Json, decode
from swarmpy.dockerapi.swarm.to_native import ARCHITECTURES
from swarmpy.pb import types_pb2 as types
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.objects_pb2 import Node, NodeDescription
from swarmpy.pb.specs_pb2 import NodeSpec

ROLES = {types.NODE_ROLE_WORKER: "worker", types.NODE_ROLE_MANAGER: "manager"}
AVAILABILITIES = {
    types.AVAILABILITY_ACTIVE: "active",
    types.AVAILABILITY_PAUSE: "pause",
    types.AVAILABILITY_DRAIN: "drain",
}
STATES = {
    types.NODE_STATE_UNKNOWN: "unknown",
    types.NODE_STATE_READY: "ready",
    types.NODE_STATE_DOWN: "down",
}
KERNEL_ARCHITECTURES = {go: kernel for kernel, go in ARCHITECTURES.items()}


def find_node(nodes: Iterable[Node], reference: str) -> Node:
    def name_of(node: Node) -> str:
        return reference if node.spec.name == reference else node.description.hostname

    return find("node", reference, ((name_of(node), node) for node in nodes))


async def _read_nodes(client: Client) -> tuple[ListNodesResponse, Json]:
    """Return the nodes and their TLSInfo. Other accounts than administrators get no Raft status.

    Every account gets the basics, because the Docker CLI lists nodes to show a service's progress.
    """
    if (await client.check_access(EVERYTHING)).allowed:
        return await client.nodes(), tls_info(await client.cluster())
    return ListNodesResponse(nodes=await client.visible_nodes()), {}


def encode_node(node: Node, listing: ListNodesResponse, tls: Json) -> Json:
    status = node.status
    result = {
        **meta(node),
        "Spec": {
            **({"Name": node.spec.name} if node.spec.name else {}),
            "Labels": dict(sorted(node.spec.labels.items())),
            "Role": ROLES.get(node.spec.role, "worker"),
            "Availability": AVAILABILITIES.get(node.spec.availability, "active"),
        },
        "Description": {**_description(node.description), "TLSInfo": tls},
        "Status": {
            "State": STATES[status.state],
            **({"Message": status.message} if status.message else {}),
            "Addr": status.address,
        },
    }
    if node.HasField("manager"):
        reachability = "reachable" if node.id in listing.manager_ids_reachable else "unreachable"
        result["ManagerStatus"] = {
            **({"Leader": True} if node.id == listing.leader_id else {}),
            "Reachability": reachability if listing.manager_ids_reachable else "unknown",
            "Addr": node.manager.raft_address,
        }
    return result


def _description(description: NodeDescription) -> Json:
    architecture, resources = description.platform.architecture, description.resources
    plugins = [plugin.partition("/") for plugin in sorted(description.plugins)]
    labels = description.engine_labels
    # Nodes report their process limit as a generic resource; Docker lists only configured ones.
    generic = generic_resources({k: n for k, n in resources.generic.items() if k != "pids"})
    return {
        "Hostname": description.hostname,
        "Platform": {
            "Architecture": KERNEL_ARCHITECTURES.get(architecture, architecture),
            "OS": description.platform.os,
        },
        "Resources": {
            "NanoCPUs": resources.nano_cpus,
            "MemoryBytes": resources.memory_bytes,
            **({"GenericResources": generic} if generic else {}),
        },
        "Engine": {
            "EngineVersion": description.engine.removeprefix("docker "),
            **({"Labels": dict(sorted(labels.items()))} if labels else {}),
            "Plugins": [{"Type": kind.title(), "Name": name} for kind, _, name in plugins],
        },
    }


async def list_nodes(request: Request) -> Response:
    filters = Filters.of(request, "id label membership name node.label role")
    for key, allowed in (("role", ROLES.values()), ("membership", ("accepted", "pending"))):
        for value in set(filters[key]) - set(allowed):
            raise DockerError(400, f"Invalid {key} filter: '{value}'")
    listing, tls = await _read_nodes(client_of(request))
    return await respond_list(
        encode(encode_node(node, listing, tls))
        for node in sorted(listing.nodes, key=lambda node: node.id)
        if filters.allows_prefix("id", node.id)
        and filters.allows_prefix("name", node.description.hostname)
        and filters.allows("membership", "accepted")
        and filters.allows("role", ROLES.get(node.role, "worker"))
        and filters.allows_labels(node.description.engine_labels)
        and filters.allows_labels(node.spec.labels, "node.label")
    )


async def inspect_node(request: Request) -> Response:
    listing, tls = await _read_nodes(client_of(request))
    return respond(encode_node(find_node(listing.nodes, request.path_params["id"]), listing, tls))


async def update_node(request: Request) -> Response:
    client, written = client_of(request), decode(await body_of(request), NODE_SPEC)
    version = version_of(request, "node")
    spec = NodeSpec(
        name=written.get("Name"),
        labels=written["Labels"],
        role=_number(ROLES, written, "Role"),
        availability=_number(AVAILABILITIES, written, "Availability"),
    )
    nodes = (await client.nodes()).nodes
    node = find_node(nodes, request.path_params["id"])
    managers = [row.id for row in nodes if row.spec.role == types.NODE_ROLE_MANAGER]
    if spec.role == types.NODE_ROLE_WORKER and managers == [node.id]:
        raise rpc_error("FailedPrecondition", "attempting to demote the last manager of the swarm")
    require_version(node, version)
    await client.replace_node_spec(node, spec)
    return Response()


def _number[T](names: Mapping[T, str], written: Json, field: str) -> T:
    for number, name in names.items():
        if name == written[field].lower():
            return number
    raise DockerError(400, f'invalid {field}: "{written[field]}"')


async def remove_node(request: Request) -> Response:
    client, force = client_of(request), flag(request, "force")
    node = find_node((await client.nodes()).nodes, request.path_params["id"])
    if node.HasField("manager"):
        raise rpc_error(
            "FailedPrecondition",
            f"node {node.id} is a cluster manager and is a member of the raft cluster. "
            "It must be demoted to worker before removal",
        )
    if node.status.state != types.NODE_STATE_DOWN and not force:
        raise rpc_error("FailedPrecondition", f"node {node.id} is not down and can't be removed")
    await client.remove_node(node.id, force=force)
    return Response()
