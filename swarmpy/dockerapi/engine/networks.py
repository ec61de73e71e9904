"""/networks: the engine's local networks together with the swarm's.

A worker shows the swarm networks that its tasks use, as in Docker Swarm. So does a manager while
the swarm has no leader.
"""

import asyncio
import contextlib

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from swarmpy.dockerapi.context import SWARM_TIMEOUT_S, Context, context_of, not_a_manager
from swarmpy.dockerapi.engine.client import EngineDown, Json
from swarmpy.dockerapi.engine.filters import filters_of
from swarmpy.dockerapi.engine.network_names import is_local
from swarmpy.dockerapi.engine.proxy import engine_json, pass_through
from swarmpy.dockerapi.errors import DockerError, to_docker_error
from swarmpy.dockerapi.request_body import parse_object, read_body, value_of
from swarmpy.dockerapi.swarm import networks as swarm
from swarmpy.dockerapi.swarm.exchange import strict_boolean
from swarmpy.dockerapi.swarm.network_view import network_resource
from swarmpy.dockerapi.swarm.snapshot import Snapshot
from swarmpy.dockerapi.target import Version
from swarmpy.errors import Locked, SwarmPyError, Unavailable
from swarmpy.runtime.docker.network_config import network_name


async def list_all(request: Request) -> Response:
    context, version, filters = context_of(request), request.state.api_version, filters_of(request)
    found: list[Json] = []
    if await context.access.is_allowed():
        with contextlib.suppress(EngineDown):
            found += filter(is_local, await engine_json(request))
    if context.node.is_manager():
        with contextlib.suppress(TimeoutError, Unavailable, Locked):
            async with asyncio.timeout(SWARM_TIMEOUT_S):
                shared = await swarm.list_networks(context.client, filters, version)
            return JSONResponse([*found, *shared])
    return JSONResponse([*found, *swarm.select_networks(await _known_here(context), filters)])


async def _known_here(context: Context) -> Snapshot:
    """Return the networks of the node's tasks."""
    networks = await context.node.networks() if await context.access.is_allowed() else ()
    return Snapshot({"networks": {row.id: row for row in networks}, "stacks": {}})


async def inspect(request: Request) -> Response:
    context, version = context_of(request), request.state.api_version
    name, scope = request.path_params["name"], request.query_params.get("scope", "")
    is_verbose = strict_boolean(request.query_params.get("verbose") or "false", "verbose")
    local = None if scope == "swarm" else await find_local(context, name, version)
    if local is not None and scope in {"", local["Scope"]}:
        return JSONResponse(local)
    found = await _find_in_swarm(context, name, version) if scope in {"", "swarm"} else None
    if found is None:
        raise DockerError(404, f"network {name} not found")
    if is_verbose and context.node.is_manager():
        found["Services"] = await swarm.services_on(context.client, found["Id"])
    if await context.access.is_allowed():
        with contextlib.suppress(DockerError):  # no container on this node uses it
            path = f"/networks/{network_name(found['Id'])}"
            found["Containers"] = (await context.engine.call("GET", path, version))["Containers"]
    return JSONResponse(found)


async def create(request: Request) -> Response:
    context, raw = context_of(request), await read_body(request)
    body = parse_object(raw)
    if value_of(body, "Driver", str) != "overlay" and value_of(body, "Scope", str) != "swarm":
        return await pass_through(request, raw)
    if not context.node.is_manager():
        raise not_a_manager()
    name = value_of(body, "Name", str)
    local = await find_local(context, name, request.state.api_version)
    if local is not None and local["Name"] == name:
        raise DockerError(409, f"network with name {name} already exists")
    return JSONResponse(await swarm.create_network(context.client, body), 201)


async def remove(request: Request) -> Response:
    context, name = context_of(request), request.path_params["name"]
    if await find_local(context, name, request.state.api_version) is not None:
        return await pass_through(request)
    if await _find_in_swarm(context, name, request.state.api_version) is None:
        raise DockerError(404, f"network {name} not found")
    if not context.node.is_manager():
        raise not_a_manager()
    await context.node.attachments.reconcile()  # a container may just have been removed
    await swarm.remove_network(context.client, name)
    return Response(status_code=204)


async def find_local(context: Context, name: str, version: Version) -> Json | None:
    """Return the engine's own network with this name or id, if the caller may see it."""
    if not name or not await context.access.is_allowed():
        return None
    try:
        found: Json = await context.engine.call("GET", f"/networks/{name}", version)
    except DockerError as error:
        if error.status == 404 or isinstance(error, EngineDown):
            return None
        raise
    return found if is_local(found) else None


async def _find_in_swarm(context: Context, name: str, version: Version) -> Json | None:
    try:
        if context.node.is_manager():
            return await swarm.inspect_network(context.client, name, version)
        known = await _known_here(context)
        return network_resource(swarm.find_network(known, name), known)
    except (DockerError, SwarmPyError) as error:
        if to_docker_error(error).status == 404:
            return None
        raise
