"""Lists and inspects containers, with the names of their swarm networks.

The list omits the placeholders of attachments.
"""

import json

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from swarmpy.core.network.attachments import ATTACHMENT_LABEL
from swarmpy.dockerapi.context import context_of
from swarmpy.dockerapi.engine.client import Json
from swarmpy.dockerapi.engine.filters import filters_of
from swarmpy.dockerapi.engine.network_names import NetworkNames
from swarmpy.dockerapi.engine.proxy import engine_json
from swarmpy.dockerapi.engine.versions import LEGACY_NETWORK_SETTINGS, without_legacy_fields
from swarmpy.runtime.docker.network_config import network_name


async def list_all(request: Request) -> Response:
    context, filters = context_of(request), filters_of(request)
    await context.access.require(request)
    names, query = NetworkNames(await context.node.networks()), dict(request.query_params)
    if wanted := filters.get("network"):
        found = [network_name(item.id) for item in map(names.find, wanted) if item is not None]
        query["filters"] = json.dumps({**filters, "network": [*wanted, *found]})
    listed: list[Json] = await engine_json(request, query)
    containers = [item for item in listed if ATTACHMENT_LABEL not in (item["Labels"] or {})]
    for container in containers:
        names.rename_in_container(container)
    return JSONResponse(containers)


async def inspect(request: Request) -> Response:
    context = context_of(request)
    await context.access.require(request)
    container: Json = await engine_json(request)
    NetworkNames(await context.node.networks()).rename_in_container(container)
    container["NetworkSettings"] = without_legacy_fields(
        container["NetworkSettings"], LEGACY_NETWORK_SETTINGS, request.state.api_version
    )
    return JSONResponse(container)
