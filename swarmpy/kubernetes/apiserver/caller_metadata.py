"""Passes a request's client address and Impersonate-* headers on to the managers.

Source: https://kubernetes.io/docs/reference/access-authn-authz/authentication/#user-impersonation
"""

from contextlib import ExitStack

from starlette.datastructures import Headers
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.httpapi.server import source_of
from swarmpy.kubernetes.apiserver.status import status_of
from swarmpy.rpc.call_metadata import IMPERSONATE, KUBERNETES_SOURCE, Impersonation, attached

USER, GROUP = "impersonate-user", "impersonate-group"


class CallerMetadata:
    """ASGI middleware. The managers check the permission to impersonate, on every call."""

    def __init__(self, app: ASGIApp, client: Client) -> None:
        self._app = app
        self._client = client

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with ExitStack() as stack:
            if scope["type"] != "lifespan":
                stack.enter_context(attached(KUBERNETES_SOURCE, source_of(scope)))
                try:
                    await self._impersonate(Headers(scope=scope), stack)
                except SwarmPyError as error:
                    status = status_of(error)
                    await JSONResponse(status, status["code"])(scope, receive, send)
                    return
            await self._app(scope, receive, send)

    async def _impersonate(self, headers: Headers, stack: ExitStack) -> None:
        used = {name for name in headers if name.startswith("impersonate-")}
        if not used:
            return
        if unsupported := sorted(used - {USER, GROUP}):
            raise InvalidInput(
                f"header {unsupported[0]} is not supported", remedy="use only --as and --as-group"
            )
        impersonated = Impersonation(headers.get(USER, ""), tuple(headers.getlist(GROUP)))
        stack.enter_context(attached(IMPERSONATE, impersonated.encode()))
        await self._client.require_impersonation(impersonated.user)
