"""Login, logout and cookie sessions for the dashboard that the managers serve.

A session has two secrets. The cookie is HttpOnly, but browsers send it to every HTTPS port of the
host, including published ones. The CSRF token is kept by the page, so only its origin has it.
"""

import asyncio
import hmac
import math
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Protocol
from urllib.parse import quote, urlsplit

from starlette.requests import HTTPConnection, Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from swarmpy.client.client import Client
from swarmpy.core.auth.audit import ANONYMOUS, set_outcome
from swarmpy.core.auth.sso import DASHBOARD_CALLBACK
from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.dashboard.app import error_response, read_params
from swarmpy.dashboard.auth import CLOSE_UNAUTHENTICATED, Session, Unauthenticated
from swarmpy.dashboard.auth.attempts import LoginAttempts
from swarmpy.errors import PermissionDenied, SwarmPyError, Unavailable
from swarmpy.httpapi.server import source_of
from swarmpy.interfaces.clock import Clock
from swarmpy.manager.auth.credential_check import authenticate_token
from swarmpy.manager.auth.dashboard_tickets import ValidTicket, check_ticket, issue_ticket
from swarmpy.manager.auth.oidc.gateway import SignInGateway
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.sign_in_pb2 import BeginSignIn, FinishSignIn, SignInRequest, SignInResponse
from swarmpy.rpc.call_metadata import DASHBOARD_SOURCE, attached
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.dashboard_tickets import LINK, SESSION
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View

COOKIE: Final = "__Host-swarmpy-session"
CSRF_HEADER: Final = "x-csrf-token"
CSRF_PARAMETER: Final = "csrf"
"""For WebSockets, on which a page cannot set headers."""
LOGIN_MAX_BYTES: Final = 32 << 10
LOGINS_PER_S, LOGINS_BURST = 1 / 30, 60
"""For each user. Every logout is stored until its session would have expired."""
REPLICATION_TIMEOUT_S: Final = 5.0
_SESSION: Final = "swarmpy.session"


class StoreLoop(Protocol):
    async def run_on_main[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` on the event loop that owns the store."""
        ...


@dataclass(frozen=True, slots=True)
class LocalManager:
    """What sessions need from the manager that serves them."""

    store: Store
    store_loop: StoreLoop
    client_of: Callable[[PeerCertificate], Client]
    clock: Clock
    ids: IdSource
    audit: Callable[[AuditEntry], None]
    gateway: SignInGateway

    async def read[T](self, function: Callable[[View, float], T]) -> T:
        """Return `function(view, now_s)` for this manager's replica, which needs no quorum."""

        async def call() -> T:
            return function(self.store.view, self.clock.now())

        return await self.store_loop.run_on_main(call())


class CookieAuthenticator:
    """Returns the session that `Sessions` has attached to a connection."""

    async def authenticate(self, connection: HTTPConnection) -> Session:
        session = connection.scope.get(_SESSION)
        if not isinstance(session, Session):
            raise Unauthenticated("you are not logged in", remedy="log in again")
        return session


class Sessions:
    """ASGI middleware around an app that uses `CookieAuthenticator`."""

    def __init__(self, app: ASGIApp, manager: LocalManager) -> None:
        self._app = app
        self._manager = manager
        self._attempts = LoginAttempts()
        self._logins = RateLimit(LOGINS_PER_S, LOGINS_BURST)
        self.endpoints = {
            ("POST", "/auth/login"): self._log_in,
            ("POST", "/auth/logout"): self._log_out,
            ("POST", "/auth/methods"): self._methods,
            ("POST", "/auth/sso/begin"): self._begin_sign_in,
            ("GET", DASHBOARD_CALLBACK): _pass_to_page,
            ("POST", "/auth/sso/finish"): self._finish_sign_in,
        }
        """The routes that need no session."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with attached(DASHBOARD_SOURCE, source_of(scope)):
            if endpoint := self.endpoints.get((scope.get("method", ""), scope["path"])):
                try:
                    response = await endpoint(Request(scope, receive))
                except SwarmPyError as error:
                    response = error_response(error)
                await response(scope, receive, send)
            elif (session := await self._session_of(HTTPConnection(scope))) is None:
                await self._app(scope, receive, send)
            else:
                await self._serve(session, scope, receive, send)

    async def _serve(
        self, session: ValidTicket, scope: Scope, receive: Receive, send: Send
    ) -> None:
        async with self._manager.client_of(session.credential) as client:
            scope = {**scope, _SESSION: Session(client, session.user, can_log_out=True)}
            if scope["type"] != "websocket":
                await self._app(scope, receive, send)
                return

            async def serve() -> None:
                await self._app(scope, receive, send)

            try:
                ended = self._manager.store_loop.run_on_main(self._until_ended(session))
                await run_until_first_done(serve(), ended)
            except PermissionDenied:
                with suppress(OSError, RuntimeError):  # the socket may be closed already
                    await send({"type": "websocket.close", "code": CLOSE_UNAUTHENTICATED})

    async def _until_ended(self, session: ValidTicket) -> None:
        """Raise PermissionDenied when a session expires or is revoked. Runs on the store's loop."""
        store, clock = self._manager.store, self._manager.clock

        async def until_expired() -> None:
            await clock.sleep(session.ticket.expires_at_s - clock.now())
            raise PermissionDenied("this session has expired")

        async def until_revoked() -> None:
            tables = ["accounts", "clusters", "stacks"]
            with store.watching(
                [*tables, "tasks"] if session.credential.task_id else tables
            ) as watch:
                async for _ in watch:
                    check_ticket(store.view, session.text, clock.now())

        await run_until_first_done(until_expired(), until_revoked())

    async def _session_of(self, connection: HTTPConnection) -> ValidTicket | None:
        cookie = connection.cookies.get(COOKIE)
        if connection.scope["type"] == "websocket":
            csrf_token = connection.query_params.get(CSRF_PARAMETER)
        else:
            csrf_token = connection.headers.get(CSRF_HEADER)
        if not cookie or not csrf_token:
            return None
        try:
            found = await self._manager.read(lambda view, now_s: check_ticket(view, cookie, now_s))
        except PermissionDenied:
            return None
        matches = hmac.compare_digest(csrf_token.encode(), found.csrf_token.encode())
        return found if matches and found.ticket.kind == SESSION else None

    async def _log_in(self, request: Request) -> Response:
        """Exchange {"token": ...} or the {"code": ...} of a link for a session."""
        manager, source = self._manager, source_of(request.scope)
        if wait_s := self._attempts.begin(source, manager.clock.monotonic()):
            return _too_many("too many failed logins from your address", wait_s)
        try:
            params = await read_params(request, LOGIN_MAX_BYTES)
            session = await self._new_session(params.text("token", ""), params.text("code", ""))
        except PermissionDenied as error:
            self._record("login", source, None, error)
            raise PermissionDenied(error.message, remedy="get a new token or link") from error
        self._attempts.succeeded(source)
        if wait_s := self._logins.wait_s(session.user, manager.clock.monotonic()):
            return _too_many(f"too many logins as {session.user}", wait_s)
        self._record("login", source, session)
        return self._logged_in(session)

    def _logged_in(self, session: ValidTicket) -> Response:
        response = JSONResponse({"user": session.user, "csrf_token": session.csrf_token})
        lifetime_s = session.ticket.expires_at_s - int(self._manager.clock.now())
        _set_cookie(response, session.text, lifetime_s)
        return response

    async def _methods(self, _request: Request) -> Response:
        """Tell the login page the host name of the single sign-on provider, if there is one."""
        issuer = await self._manager.read(lambda view, _now_s: view.cluster.sso.issuer)
        return JSONResponse({"provider": urlsplit(issuer).hostname or ""})

    async def _begin_sign_in(self, request: Request) -> Response:
        """The page keeps the attempt. As a cookie, a published port could read or replace it."""
        redirect_uri = f"https://{request.headers['host'].lower()}{DASHBOARD_CALLBACK}"
        begin = BeginSignIn(redirect_uri=redirect_uri)
        begun = await self._sign_in(request, SignInRequest(begin=begin))
        return JSONResponse({"url": begun.authorization_url, "attempt": begun.attempt})

    async def _finish_sign_in(self, request: Request) -> Response:
        """Exchange {"attempt": ..., "response": ...} for a session."""
        manager, params = self._manager, await read_params(request, LOGIN_MAX_BYTES)
        finish = FinishSignIn(attempt=params.text("attempt"), response=params.text("response"))
        person = await self._sign_in(request, SignInRequest(finish=finish))
        if wait_s := self._logins.wait_s(person.user, manager.clock.monotonic()):
            return _too_many(f"too many logins as {person.user}", wait_s)
        credential = PeerCertificate.decode(person.credential)
        await manager.store_loop.run_on_main(self._until_replicated(credential.account_id))
        return self._logged_in(await self._session_for(credential))

    async def _sign_in(self, request: Request, step: SignInRequest) -> SignInResponse:
        serving = self._manager.gateway.serve(step, "dashboard", source_of(request.scope))
        return await self._manager.store_loop.run_on_main(serving)

    async def _until_replicated(self, account_id: str) -> None:
        """A follower learns of a new account after the leader has responded."""
        try:
            async with asyncio.timeout(REPLICATION_TIMEOUT_S):
                await self._manager.store.until(
                    lambda view: account_id in view.accounts, ("accounts",)
                )
        except TimeoutError as error:
            raise Unavailable("this manager is behind the leader", remedy="log in again") from error

    async def _new_session(self, token: str, code: str) -> ValidTicket:
        manager = self._manager
        if code:
            link = await manager.read(lambda view, now_s: check_ticket(view, code, now_s))
            if link.ticket.kind != LINK:
                raise PermissionDenied("this is not the code of a login link")
            await self._revoke(link)
            credential = link.credential
        else:
            credential = await manager.read(
                lambda view, now_s: authenticate_token(view, token.strip(), now_s)
            )
        return await self._session_for(credential)

    async def _session_for(self, credential: PeerCertificate) -> ValidTicket:
        manager = self._manager
        return await manager.read(
            lambda view, now_s: issue_ticket(view, SESSION, manager.ids.new_id(), credential, now_s)
        )

    async def _log_out(self, request: Request) -> Response:
        if (session := await self._session_of(request)) is not None:
            with suppress(PermissionDenied):  # it has ended in the meantime
                await self._revoke(session)
            self._record("logout", source_of(request.scope), session)
        response = JSONResponse({})
        _set_cookie(response, "", 0)
        return response

    async def _revoke(self, ticket: ValidTicket) -> None:
        async with self._manager.client_of(ticket.credential) as client:
            await client.revoke_dashboard_ticket(ticket.text)

    def _record(
        self, verb: str, source: str, session: ValidTicket | None, error: Exception | None = None
    ) -> None:
        entry = AuditEntry(api="dashboard", user=ANONYMOUS, source=source, verb=verb)
        entry.objects.append("dashboard")
        if session is not None:
            entry.user, entry.credential = session.user, session.credential.serial
        set_outcome(entry, error)
        self._manager.audit(entry)


async def _pass_to_page(request: Request) -> Response:
    """Give the provider's response to the login page. Only that has the attempt it belongs to."""
    query = quote(request.scope["query_string"], safe="")
    return RedirectResponse(f"/#/login?response={query}", 303)


def _set_cookie(response: Response, value: str, lifetime_s: int) -> None:
    response.set_cookie(COOKIE, value, lifetime_s, secure=True, httponly=True, samesite="strict")


def _too_many(message: str, wait_s: float) -> Response:
    seconds = math.ceil(wait_s)
    error = {"kind": "TooManyRequests", "message": message, "remedy": f"try again in {seconds} s"}
    return JSONResponse({"error": error}, 429, {"Retry-After": str(seconds)})
