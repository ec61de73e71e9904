"""Creates and connects standalone containers on the swarm's attachable networks.

The name of a swarm network is replaced with that of the engine's network, and the endpoint gets the
address of a new attachment. See core/network/attachments.py.
"""

import contextlib
import secrets
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

from starlette.background import BackgroundTask
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from swarmpy.core.network.attachments import NAME_PREFIX
from swarmpy.core.network.overlay import gateway_of
from swarmpy.dockerapi.context import Attachments, Context, context_of
from swarmpy.dockerapi.engine.client import Json
from swarmpy.dockerapi.engine.network_names import NetworkNames
from swarmpy.dockerapi.engine.networks import find_local
from swarmpy.dockerapi.engine.proxy import pass_through
from swarmpy.dockerapi.engine.versions import SEVERAL_NETWORKS_AT_CREATION
from swarmpy.dockerapi.errors import DockerError
from swarmpy.dockerapi.request_body import parse_object, read_body, strings, value_of
from swarmpy.dockerapi.target import MAX_VERSION
from swarmpy.errors import NotFound
from swarmpy.pb.dispatcher_pb2 import AttachNetworkRequest
from swarmpy.pb.objects_pb2 import Network, NetworkAddress
from swarmpy.runtime.docker.network_config import PREFIX, endpoint_of, network_name

OWNER_LABEL = "swarmpy.attachment.owner"
"""On a container that was created on swarm networks: the owner of its attachments."""
BUILT_IN_MODES = frozenset({"", "default", "bridge", "host", "none"})


@dataclass(slots=True)
class _Attacher:
    """Makes the attachments of one request."""

    attachments: Attachments
    owner: str
    host_names: list[str]
    """The container's names on every network."""
    container_id: str = ""
    names: list[str] = field(default_factory=list)

    async def attach(self, reference: str, endpoint: Json) -> Network | None:
        """Attach to a network and update `endpoint`. Return None if the swarm has no such one."""
        ipam, aliases = value_of(endpoint, "IPAMConfig", dict), strings(endpoint, "Aliases")
        request = AttachNetworkRequest(
            name=NAME_PREFIX + secrets.token_hex(8),
            network=reference,
            aliases=dict.fromkeys(filter(None, (*self.host_names, *aliases))),
            address=value_of(ipam, "IPv4Address", str),
            owner=self.owner,
            container_id=self.container_id,
        )
        self.names.append(request.name)
        try:
            attached = await self.attachments.attach(request)
        except NotFound:
            return None
        address = NetworkAddress(address=attached.address, aliases=aliases)
        settings = endpoint_of("", attached.network, address, ())
        for parent, given, key in (
            (settings, endpoint, "MacAddress"),
            (settings["IPAMConfig"], ipam, "IPv6Address"),
        ):
            if value_of(given, key, str).lower() not in {"", parent.get(key)}:
                raise DockerError(
                    400,
                    f"{key} cannot be chosen on swarm network {reference}: "
                    "it is derived from the IPv4 address",
                )
        endpoint |= {**settings, "NetworkID": ""}
        return attached.network


@contextlib.asynccontextmanager
async def _settling(attacher: _Attacher) -> AsyncIterator[None]:
    try:
        yield
    finally:
        if attacher.names:
            await attacher.attachments.settle(attacher.names)


async def _may_be_in_swarm(context: Context, reference: str) -> bool:
    """As in Docker, a local network takes precedence."""
    if reference in BUILT_IN_MODES or reference.startswith(("container:", PREFIX)):
        return False
    return await find_local(context, reference, MAX_VERSION) is None


async def create(request: Request) -> Response:
    context = context_of(request)
    await context.access.require(request)
    raw = await read_body(request)
    body = parse_object(raw)
    host, endpoints = value_of(body, "HostConfig", dict), _endpoints(body)
    mode = value_of(host, "NetworkMode", str)
    shared = [name for name in endpoints if await _may_be_in_swarm(context, name)]
    at_once = (await context.engine.info()).max_version >= SEVERAL_NETWORKS_AT_CREATION
    if not shared and (at_once or len(endpoints) < 2):
        return await pass_through(request, raw)
    names = [request.query_params.get("name", "").lstrip("/"), value_of(body, "Hostname", str)]
    attacher = _Attacher(context.node.attachments, secrets.token_hex(8), names)
    async with _settling(attacher):
        gateways = []
        for name in shared:
            if (network := await attacher.attach(name, endpoints[name])) is not None:
                endpoints[network_name(network.id)] = endpoints.pop(name)
                mode = network_name(network.id) if name == mode else mode
                gateways.append(gateway_of(network))
        if gateways:
            host |= {"NetworkMode": mode, "Dns": [*gateways, *strings(host, "Dns")]}
            body["Labels"] = {**value_of(body, "Labels", dict), OWNER_LABEL: attacher.owner}
        first = mode if mode in endpoints else next(iter(endpoints))
        later = {} if at_once else {k: endpoints.pop(k) for k in list(endpoints) if k != first}
        body |= {"HostConfig": host, "NetworkingConfig": {"EndpointsConfig": endpoints}}
        return JSONResponse(await _create(request, body, later), 201)


def _endpoints(body: Json) -> dict[str, Json]:
    """Return the settings of each network that a create request names."""
    given = value_of(value_of(body, "NetworkingConfig", dict), "EndpointsConfig", dict)
    if not all(isinstance(item, dict | None) for item in given.values()):
        raise DockerError(400, "invalid JSON: EndpointsConfig must map networks to objects")
    mode = value_of(value_of(body, "HostConfig", dict), "NetworkMode", str)
    is_named = mode not in BUILT_IN_MODES and not mode.startswith("container:")
    return ({mode: {}} if is_named else {}) | {name: item or {} for name, item in given.items()}


async def _create(request: Request, body: Json, later: dict[str, Json]) -> Json:
    """Create a container and connect it to further networks, or do neither."""
    engine = context_of(request).engine
    version = max(request.state.api_version, SEVERAL_NETWORKS_AT_CREATION)  # keeps MAC addresses
    query = request.scope["query_string"].decode("latin-1")
    created: Json = await engine.call("POST", "/containers/create", version, query, body)
    try:
        for name, endpoint in later.items():
            connection = {"Container": created["Id"], "EndpointConfig": endpoint}
            await engine.call("POST", f"/networks/{name}/connect", version, body=connection)
    except DockerError:
        await engine.call("DELETE", f"/containers/{created['Id']}", version, {"v": "1"})
        raise
    return created


async def connect(request: Request) -> Response:
    context, name = context_of(request), request.path_params["name"]
    await context.access.require(request)
    raw = await read_body(request)
    body = parse_object(raw)
    if not await _may_be_in_swarm(context, name):
        return await pass_through(request, raw)
    path = f"/containers/{value_of(body, 'Container', str) or '-'}/json"
    container = await context.engine.call("GET", path, MAX_VERSION)
    known = NetworkNames(await context.node.networks()).find(name)
    if known is not None and network_name(known.id) in container["NetworkSettings"]["Networks"]:
        own = container["Name"].lstrip("/")
        raise DockerError(403, f"endpoint with name {own} already exists in network {name}")
    owner = (container["Config"]["Labels"] or {}).get(OWNER_LABEL) or container["Id"]
    names = [container["Name"].lstrip("/"), container["Config"]["Hostname"]]
    attacher = _Attacher(context.node.attachments, owner, names, container["Id"])
    async with _settling(attacher):
        endpoint = value_of(body, "EndpointConfig", dict)
        if (network := await attacher.attach(name, endpoint)) is None:
            raise DockerError(404, f"network {name} not found")
        connection = {"Container": container["Id"], "EndpointConfig": endpoint}
        path = f"/networks/{network_name(network.id)}/connect"
        await context.engine.call("POST", path, MAX_VERSION, body=connection)
    await context.node.attachments.reconcile()
    return Response()


async def disconnect(request: Request) -> Response:
    context, name = context_of(request), request.path_params["name"]
    await context.access.require(request)
    network = NetworkNames(await context.node.networks()).find(name)
    if network is None or not await _may_be_in_swarm(context, name):
        return await pass_through(request)
    body = parse_object(await read_body(request))
    path = f"/networks/{network_name(network.id)}/disconnect"
    await context.engine.call("POST", path, request.state.api_version, body=body)
    await context.node.attachments.reconcile()
    return Response()


async def start(request: Request) -> Response:
    """Starting a container resets what is configured for its connected networks."""
    response = await pass_through(request)
    response.background = BackgroundTask(context_of(request).node.attachments.reconcile)
    return response
