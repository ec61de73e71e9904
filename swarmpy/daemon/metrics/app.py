"""The HTTP routes of the TLS metrics port: /metrics, and /targets for service discovery."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

from cryptography import x509
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.middleware.gzip import GZipMiddleware
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route

from swarmpy.errors import NotFound, PermissionDenied, SwarmPyError
from swarmpy.httpapi.server import CERTIFICATE
from swarmpy.observe.metrics import exposition
from swarmpy.rpc.peer import PeerCertificate, peer_of_certificate
from swarmpy.security.bearer_tokens import verify_token

TEXT_FORMAT: Final = "text/plain; version=0.0.4; charset=utf-8"
CONCURRENT_SCRAPES: Final = 4
"""Further scrapes wait. Redundant Prometheus servers do not have to wait for each other."""


class MetricsApp:
    def __init__(
        self,
        authorize: Callable[[PeerCertificate, str], Awaitable[None]],
        targets: Callable[[], Awaitable[list[dict[str, Any]]]],
        roots_pem: Callable[[], bytes],
        now_s: Callable[[], float],
    ) -> None:
        """`authorize` gets a verified credential and the client's address."""
        self._authorize = authorize
        self._targets = targets
        self._roots_pem = roots_pem
        self._now_s = now_s
        self._scrapes = asyncio.Semaphore(CONCURRENT_SCRAPES)

    def asgi(self) -> Starlette:
        return Starlette(
            routes=[Route("/metrics", self._get_metrics), Route("/targets", self._get_targets)],
            middleware=[Middleware(GZipMiddleware, compresslevel=1)],
            exception_handlers={SwarmPyError: _error_response},
        )

    async def _get_metrics(self, request: Request) -> Response:
        await self._require_access(request)
        async with self._scrapes:
            text = await asyncio.to_thread(exposition)
        return Response(text, media_type=TEXT_FORMAT)

    async def _get_targets(self, request: Request) -> Response:
        await self._require_access(request)
        return JSONResponse(await self._targets())

    async def _require_access(self, request: Request) -> None:
        source = request.client.host if request.client else ""
        await self._authorize(self._authenticate(request), source)

    def _authenticate(self, request: Request) -> PeerCertificate:
        """Verify the credential here, so that a token is never passed on to another node."""
        if (der := request.scope["state"].get(CERTIFICATE)) is not None:
            credential = peer_of_certificate(x509.load_der_x509_certificate(der)).certificate
            if credential.account_id and credential.expires_at_s >= self._now_s():
                return credential
        scheme, _, token = request.headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer":
            raise _unauthenticated("no valid service account certificate or token")
        try:
            claims, issuer = verify_token(token.strip(), self._roots_pem(), self._now_s())
        except PermissionDenied as error:
            raise _unauthenticated(error.message) from error
        return PeerCertificate(
            claims.account_id, claims.id, issuer, claims.expires_at_s, claims.task_id
        )


def _unauthenticated(reason: str) -> HTTPException:
    text = f"{reason}; create a credential: swarmpy kubectl create token ACCOUNT\n"
    return HTTPException(401, text, {"WWW-Authenticate": "Bearer"})


async def _error_response(_request: Request, error: Exception) -> Response:
    assert isinstance(error, SwarmPyError)
    text = f"{error.message}; {error.remedy}\n" if error.remedy else f"{error.message}\n"
    match error:
        case PermissionDenied():
            return PlainTextResponse(text, 403)
        case NotFound():
            return PlainTextResponse(text, 404)
        case _:
            return PlainTextResponse(text, 503)
