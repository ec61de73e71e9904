"""The paths for monitoring the API server itself: its health checks and /metrics."""

import asyncio

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from swarmpy.client.client import Client
from swarmpy.errors import TimedOut, Unavailable
from swarmpy.observe.metrics import exposition
from swarmpy.pb.access_pb2 import AccessQuestion

LEADER_TIMEOUT_S = 5.0
CHECKS = {"livez": ("ping",), "healthz": ("ping", "leader"), "readyz": ("ping", "leader")}


async def respond(client: Client, request: Request, path: str) -> Response | None:
    """Return the response to a GET, or None for any other request. Raises PermissionDenied."""
    verbose = "verbose" in request.query_params
    match path.strip("/").split("/") if request.method == "GET" else []:
        case ["metrics"]:
            await client.check_access(AccessQuestion(verb="get", path="/metrics"), enforce=True)
            text = await asyncio.to_thread(exposition)
            return Response(text, media_type="text/plain; version=0.0.4; charset=utf-8")
        case [name] if name in CHECKS:
            return await _health(client, name, CHECKS[name], verbose=verbose)
        case [name, check] if check in CHECKS.get(name, ()):
            return await _health(client, name, (check,), verbose=verbose)
        case _:
            return None


async def _health(client: Client, name: str, checks: tuple[str, ...], *, verbose: bool) -> Response:
    failed = {"leader"} if "leader" in checks and not await _has_leader(client) else set()
    if not failed and not verbose:
        return PlainTextResponse("ok")
    lines = [f"[-]{check} failed" if check in failed else f"[+]{check} ok" for check in checks]
    lines.append(f"{name} check {'failed' if failed else 'passed'}\n")
    return PlainTextResponse("\n".join(lines), 500 if failed else 200)


async def _has_leader(client: Client) -> bool:
    try:
        async with asyncio.timeout(LEADER_TIMEOUT_S):
            await client.check_access()
    except TimeoutError, TimedOut, Unavailable:
        return False
    return True
