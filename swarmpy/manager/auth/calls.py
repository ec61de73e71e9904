"""Applies RBAC to a control API call: before it starts, to its responses, and while it streams."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any

from swarmpy.core.auth.rbac import EVERYTHING, Authorizer
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.admission import ACTOR, CALLER, AccountCall
from swarmpy.manager.auth.hidden_values import HiddenValues
from swarmpy.manager.auth.rbac import Subject, required_permissions, suggest_login_namespace
from swarmpy.manager.auth.visibility import RESPONSE_FILTERS, Visibility
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Method, Send, prepended
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import WatchBatch
from swarmpy.pb.objects_pb2 import KubernetesAuthor
from swarmpy.store.view import View

type Handler = Callable[..., Awaitable[Any]]

RIGHTS_TABLES = ("accounts", "roles", "role_bindings")
"""The tables that determine a user's permissions."""


async def authorize_call(
    ctx: ManagerContext, subject: Subject, method: Method, request: Any
) -> tuple[Method, Any]:
    """Authorize a call, and return the method and the request to serve it with.

    The method omits what the subject may not read, and a stream ends when the subject loses a
    permission that it needed. Every later write of the calling task is authorized again.

    Raises:
        PermissionDenied: the account lacks a permission, or was deleted.
    """
    if method.name == "AcceptInvitation":  # its caller has no account; the handler checks it
        return method, request
    view = await ctx.read()
    if method.streams_request:
        first = await anext(aiter(request), b"")
        request, parsed = prepended(first, request), method.request.FromString(first)
    else:
        parsed = method.request.FromString(request)

    def authorize(view: View) -> Authorizer:
        rights = subject.rights(view)
        if not rights.allows(EVERYTHING):
            suggest_login_namespace(view, rights, method.name, parsed)
            rights.require(required_permissions(view, method.name, parsed))
        return rights

    rights = authorize(view)
    groups = subject.impersonated.groups if subject.impersonated else ()
    author = KubernetesAuthor(user=rights.user, groups=groups)
    CALLER.set(AccountCall(parsed, authorize, author, subject.account_id, subject.impersonated))
    ACTOR.set(subject.actor(view))

    if method.streams_response:
        # They are determined now, because the target of a stream may be deleted before it ends.
        needed = list(required_permissions(view, method.name, parsed))
        return replace(method, handler=_guarded(ctx, subject, method, rights, needed)), request
    return replace(method, handler=_filtered(ctx, subject, method, rights)), request


def _visibility(ctx: ManagerContext, subject: Subject) -> Visibility:
    return Visibility(ctx.store.view, subject.rights(ctx.store.view))


def _filtered(ctx: ManagerContext, subject: Subject, method: Method, rights: Authorizer) -> Handler:
    async def respond(request: Any, *guards: Any) -> Any:
        if not method.streams_request:
            HiddenValues(ctx, rights).restore(request)
        response = await method.handler(request, *guards)
        if method.name in RESPONSE_FILTERS:
            RESPONSE_FILTERS[method.name](_visibility(ctx, subject), response)
        return HiddenValues(ctx, rights).hidden_from(response)

    return respond


def _guarded(
    ctx: ManagerContext,
    subject: Subject,
    method: Method,
    initial: Authorizer,
    needed: Sequence[AccessQuestion],
) -> Handler:
    async def stream(request: Any, send: Send) -> None:
        async def send_readable(batch: WatchBatch) -> None:
            user = _visibility(ctx, subject)
            await send(HiddenValues(ctx, user.rights).hidden_from(user.batch(batch, needed)))

        async def serve() -> None:
            await method.handler(request, send_readable if method.name == "Watch" else send)

        await run_until_first_done(_until_denied(ctx, subject, initial, needed), serve())

    return stream


async def _until_denied(
    ctx: ManagerContext, subject: Subject, initial: Authorizer, needed: Sequence[AccessQuestion]
) -> None:
    """Raise PermissionDenied once the subject lacks one of `needed`, or has lost its last role."""
    with ctx.store.watching(RIGHTS_TABLES) as watch:
        async for _ in watch:
            rights = subject.rights(ctx.store.view)
            rights.require(needed)
            if initial.grants and not rights.grants:
                raise PermissionDenied(
                    f"{rights.user} no longer has a role",
                    remedy="ask an administrator of your namespace to add you again",
                )
