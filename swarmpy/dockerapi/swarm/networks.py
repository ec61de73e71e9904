"""The swarm's part of /networks."""

import asyncio
import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing, suppress

from swarmpy.client.client import Client
from swarmpy.core.allocator.addresses import RESERVED
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.task import is_live, is_ready
from swarmpy.core.validation.stack import validate_network
from swarmpy.dockerapi.errors import DockerError, rpc_error
from swarmpy.dockerapi.swarm.exchange import Filters, find, strict_boolean
from swarmpy.dockerapi.swarm.network_view import network_resource, network_to_native
from swarmpy.dockerapi.swarm.schema import NETWORK_SPEC, Json, decode
from swarmpy.dockerapi.swarm.snapshot import (
    REMOVAL_WAIT_S,
    Snapshot,
    create_in_stack,
    read,
    stack_name,
)
from swarmpy.dockerapi.swarm.to_native import DEFAULT_BRIDGE
from swarmpy.errors import AlreadyExists, InUse, NotFound
from swarmpy.pb.objects_pb2 import Network, NetworkAddress
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec
from swarmpy.runtime.docker.config import container_name

HOST = "host"
PREDEFINED = (HOST, DEFAULT_BRIDGE)
"""Services can use these, as in Docker Swarm. They are not listed: every engine has its own."""
FILTERS = ("dangling", "driver", "id", "label", "name", "scope", "type")
ALLOCATION_WAIT_S = 2.0
STATUS_VERSION = (1, 52)


async def list_networks(
    client: Client, filters: Mapping[str, Sequence[str]], _api_version: tuple[int, int]
) -> list[Json]:
    tables = ("networks", "stacks", *(["services"] if filters.get("dangling") else []))
    return select_networks(await read(client, *tables), filters)


def select_networks(snapshot: Snapshot, filters: Mapping[str, Sequence[str]]) -> list[Json]:
    wanted = Filters(filters, FILTERS)
    dangling = {strict_boolean(text, "filter 'dangling'") for text in wanted["dangling"]}
    if len(dangling) > 1:
        raise DockerError(400, 'got more than one value for filter key "dangling"')
    for kind in set(wanted["type"]) - {"builtin", "custom"}:
        raise DockerError(400, f"invalid filter: 'type'='{kind}'")
    used = networks_of(row.spec for row in snapshot.rows("services"))
    resources = (
        network_resource(row, snapshot)
        for row in snapshot.rows("networks")
        if row.spec.name not in PREDEFINED
        and (not dangling or used.isdisjoint((row.id, row.spec.name)) in dangling)
    )
    return [
        resource
        for resource in resources
        if wanted.allows("scope", "swarm")
        and wanted.allows("type", "custom")
        and wanted.allows("driver", resource["Driver"])
        and wanted.allows_labels(resource["Labels"] or {})
        and wanted.allows_pattern("name", resource["Name"])
        and wanted.allows_pattern("id", resource["Id"])
    ]


def find_network(snapshot: Snapshot, reference: str) -> Network:
    """Return a stored network, or a predefined one, whose ID is its name."""
    if reference in PREDEFINED and reference not in snapshot.network_ids:
        return Network(id=reference, spec=NetworkSpec(name=reference, driver=reference))
    rows: list[Network] = snapshot.rows("networks")
    return find("network", reference, ((row.spec.name, row) for row in rows))


async def inspect_network(client: Client, name_or_id: str, api_version: tuple[int, int]) -> Json:
    snapshot = await read(client, "networks", "stacks")
    network = find_network(snapshot, name_or_id)
    resource = network_resource(network, snapshot)
    if api_version >= STATUS_VERSION and network.subnet:
        resource["Status"] = {"IPAM": {"Subnets": {network.subnet: await _usage(client, network)}}}
    return resource


async def services_on(client: Client, network_id: str) -> Json:
    """Return the `Services` of a verbose inspection: the addresses of services and ready tasks."""
    snapshot = await read(client, "services", "tasks")
    found: Json = {}
    for task in filter(is_ready, snapshot.rows("tasks")):
        service = snapshot.tables["services"].get(task.service_id)
        if service is None or not (address := _address_on(network_id, task.addresses)):
            continue
        ports = [
            f"Target: {port.target}, Publish: {port.published}"
            for port in service.spec.endpoint.ports
        ]
        virtual = _address_on(network_id, service.virtual_addresses)
        entry = found.setdefault(service.spec.name, {"VIP": virtual, "Ports": ports, "Tasks": []})
        name = container_name(task)
        entry["Tasks"].append({"Name": name, "EndpointID": task.id, "EndpointIP": address})
    return found


def _address_on(network_id: str, addresses: Iterable[NetworkAddress]) -> str:
    own = (item.address.partition("/")[0] for item in addresses if item.network_id == network_id)
    return next(own, "")


async def _usage(client: Client, network: Network) -> Json:
    snapshot = await read(client, "tasks", "services", "load_balancers")
    owners = (*snapshot.rows("services"), *snapshot.rows("load_balancers"))
    addresses = [item for row in owners for item in row.virtual_addresses]
    addresses += [item for row in snapshot.rows("tasks") if is_live(row) for item in row.addresses]
    used = 1 + RESERVED + sum(item.network_id == network.id for item in addresses)
    size = ipaddress.IPv4Network(network.subnet).num_addresses
    return {"IPsInUse": used, "DynamicIPsAvailable": max(0, size - used)}


async def create_network(client: Client, body: Json) -> Json:
    spec, warnings = network_to_native(decode(body, NETWORK_SPEC))
    if spec.name in {*PREDEFINED, "none", "default"}:
        raise DockerError(403, f"{spec.name} is a pre-defined network and cannot be created")
    validate_network(spec)
    exists = DockerError(409, f"network with name {spec.name} already exists")
    if spec.name in (await read(client, "networks")).network_ids_by_name:
        raise exists
    try:
        if stack := stack_name(spec.labels):
            await create_in_stack(client, StackSpec(name=stack, networks=[spec]))
        else:
            await client.create_network(spec)
    except AlreadyExists:
        raise exists from None
    return {"Id": await _allocated_id(client, spec), "Warning": "; ".join(warnings)}


async def _allocated_id(client: Client, spec: NetworkSpec) -> str:
    """Return a new network's ID once it has a subnet, since clients inspect it at once."""
    network_id = ""
    async with aclosing(client.watch(["networks"])) as batches:
        with suppress(TimeoutError):
            async with asyncio.timeout(None) as limit:
                async for batch in batches:
                    for row in batch.rows:
                        if isinstance(row, Network) and row.spec.name == spec.name:
                            network_id = row.id
                            if row.subnet or spec.driver == HOST:
                                return network_id
                    if limit.when() is None:
                        limit.reschedule(asyncio.get_running_loop().time() + ALLOCATION_WAIT_S)
    return network_id


async def ensure_host_network(client: Client) -> None:
    with suppress(AlreadyExists):
        await client.create_network(NetworkSpec(name=HOST, driver=HOST))


async def remove_network(client: Client, name_or_id: str) -> None:
    network = find_network(await read(client, "networks"), name_or_id)
    if network.id in PREDEFINED:
        raise DockerError(403, f"{network.id} is a pre-defined network and cannot be removed")
    with suppress(InUse):
        return await client.remove_and_prune(network)
    users = [
        row
        for row in (await read(client, "services")).rows("services")
        if not networks_of([row.spec]).isdisjoint((network.id, network.spec.name))
    ]
    for user in users:
        if not user.removing:
            problem = f"network {network.id} is in use by service {user.id}"
            raise rpc_error("FailedPrecondition", problem)
    await client.wait_gone(services=[row.id for row in users], timeout_s=REMOVAL_WAIT_S)
    with suppress(NotFound):  # it was removed with its stack meanwhile
        await client.remove_and_prune(network)
    return None
