"""/_ping, /version, /info and /system/df. The first three also work without an engine."""

import asyncio
import contextlib
import os
import platform
import socket

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from swarmpy import __version__
from swarmpy.dockerapi.context import SWARM_TIMEOUT_S, Context, context_of
from swarmpy.dockerapi.engine.client import EngineDown, Json
from swarmpy.dockerapi.engine.proxy import engine_json, pass_through
from swarmpy.dockerapi.engine.versions import SUMMARIZED_DISK_USAGE, summarized_disk_usage
from swarmpy.dockerapi.errors import DockerError, to_docker_error
from swarmpy.dockerapi.swarm.info import swarm_info
from swarmpy.dockerapi.target import MAX_VERSION, MIN_VERSION, format_version
from swarmpy.errors import Locked, SwarmPyError
from swarmpy.runtime.architecture import go_architecture

PING_TIMEOUT_S = 2.0


async def ping(request: Request) -> Response:
    context = context_of(request)
    headers = {
        "Swarm": "active/manager" if context.node.is_manager() else "active/worker",
        "Cache-Control": "no-cache, no-store, must-revalidate",
        "Pragma": "no-cache",
    }
    with contextlib.suppress(EngineDown, TimeoutError):
        async with asyncio.timeout(PING_TIMEOUT_S):
            headers |= (await context.engine.ping()).headers
    return PlainTextResponse("" if request.method == "HEAD" else "OK", headers=headers)


async def version(request: Request) -> Response:
    versions = {
        "ApiVersion": format_version(MAX_VERSION),
        "MinAPIVersion": format_version(MIN_VERSION),
    }
    try:
        body: Json = await engine_json(request)
    except EngineDown:
        body = {
            "Platform": {"Name": "SwarmPy"},
            "Version": __version__,
            "Os": "linux",
            "Arch": go_architecture(platform.machine()),
            "KernelVersion": platform.release(),
        }
    components = body.get("Components") or []
    for component in components:
        if component["Name"] == "Engine":
            component["Details"] |= versions
    own = {"Name": "SwarmPy", "Version": __version__, "Details": {}}
    return JSONResponse({**body, **versions, "Components": [*components, own]})


async def info(request: Request) -> Response:
    context = context_of(request)
    body, is_administrator = _host_info(), await context.access.is_allowed()
    if is_administrator:
        try:
            body = await engine_json(request)
        except EngineDown as error:
            body["Warnings"] = [f"WARNING: {error.message}"]
    return JSONResponse({**body, "Swarm": await _swarm(context, is_administrator=is_administrator)})


def _host_info() -> Json:
    return {
        "Name": socket.gethostname(),
        "ServerVersion": __version__,
        "OSType": "linux",
        "Architecture": platform.machine(),
        "KernelVersion": platform.release(),
        "NCPU": os.cpu_count(),
        "MemTotal": os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"),
        "Plugins": {"Volume": [], "Network": [], "Authorization": None, "Log": []},
        "IndexServerAddress": "https://index.docker.io/v1/",
    }


async def _swarm(context: Context, *, is_administrator: bool) -> Json:
    """Return the Swarm field. If the managers do not provide it, return what the node knows."""
    node, state, problem = context.node, "active", ""
    if node.is_manager() and is_administrator:
        try:
            async with asyncio.timeout(SWARM_TIMEOUT_S):
                return await swarm_info(context.client, node.id)
        except (SwarmPyError, DockerError) as error:
            state = "locked" if isinstance(error, Locked) else state
            problem = to_docker_error(error).message
        except TimeoutError:
            problem = "The swarm does not have a leader. Too few managers may be online."
    return {
        "NodeID": node.id,
        "NodeAddr": node.address,
        "LocalNodeState": state,
        "ControlAvailable": node.is_manager() and state == "active",
        "Error": problem,
        "RemoteManagers": [{"NodeID": "", "Addr": address} for address in await node.managers()],
    }


async def disk_usage(request: Request) -> Response:
    context = context_of(request)
    await context.access.require(request)
    engine = await context.engine.info()
    if not engine.max_version < SUMMARIZED_DISK_USAGE <= request.state.api_version:
        return await pass_through(request)
    return JSONResponse(summarized_disk_usage(await engine_json(request)))
