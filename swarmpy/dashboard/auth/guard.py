"""Protects the dashboard from other sites: Host and Origin checks, and security headers."""

import hmac
import re
import secrets
from collections.abc import Callable
from typing import Final

from starlette.datastructures import Headers, MutableHeaders, QueryParams
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
HEADERS: Final = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
LOOPBACK_HOSTS: Final = frozenset({"localhost", "127.0.0.1", "::1"})
TOKEN_PATH: Final = "/api/origin-token"  # noqa: S105  not a secret
_HOST: Final = re.compile(r"(?:\[([0-9a-f:.]+)\]|([a-z0-9_.-]+))(?::\d{1,5})?")


class Guard:
    """ASGI middleware. `allows_host` gets the name in the Host header, without the port.

    A proxy such as `kubectl proxy` replaces the Host header, so no Origin matches it. With
    `behind_proxy`, a WebSocket may instead present the token from `TOKEN_PATH`, which browsers let
    only pages of the same origin read.
    """

    def __init__(
        self,
        app: ASGIApp,
        allows_host: Callable[[str], bool] = LOOPBACK_HOSTS.__contains__,
        *,
        behind_proxy: bool = False,
    ) -> None:
        self._app = app
        self._allows_host = allows_host
        self._origin_token = secrets.token_urlsafe() if behind_proxy else ""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.update(HEADERS)
                headers.setdefault("Cache-Control", "no-store")
            await send(message)

        refusal = self._refusal(scope)
        if refusal is None:
            wants_token = scope.get("method") == "GET" and scope["path"].endswith(TOKEN_PATH)
            app = JSONResponse({"token": self._origin_token}) if wants_token else self._app
            await app(scope, receive, send_with_headers)
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})  # before it is accepted, this sends a 403
        else:
            error = {"kind": "PermissionDenied", "message": refusal[0], "remedy": refusal[1]}
            await JSONResponse({"error": error}, 403)(scope, receive, send_with_headers)

    def _refusal(self, scope: Scope) -> tuple[str, str] | None:
        """Return why a request is refused and the remedy, or None."""
        headers = Headers(scope=scope)
        host = headers.get("host", "").lower()
        name = _HOST.fullmatch(host)
        if name is None or not self._allows_host(name[1] or name[2]):
            return (
                "the dashboard is not served under this host name",
                "use the address that swarmpy printed; to add a name for the managers: "
                "swarmpy dashboard enable --allow-host NAME",
            )
        if scope.get("method") in {"GET", "HEAD"} or self._has_origin_token(scope):
            return None
        scheme = "https" if scope["scheme"] in {"https", "wss"} else "http"
        if headers.get("origin", "").lower() != f"{scheme}://{host}":
            return "the request does not come from the dashboard's own page", "reload the page"
        media_type = headers.get("content-type", "").partition(";")[0].strip().lower()
        if scope["type"] == "http" and media_type != "application/json":
            return "the request is not JSON", "send Content-Type: application/json"
        return None

    def _has_origin_token(self, scope: Scope) -> bool:
        if scope["type"] != "websocket" or not self._origin_token:
            return False
        presented = QueryParams(scope["query_string"]).get("origin_token", "")
        return hmac.compare_digest(presented.encode(), self._origin_token.encode())
