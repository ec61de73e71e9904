"""Rejects revoked credentials and certificates from a retired CA, including on open connections.

The leader performs the check. A forwarding manager and the Kubernetes API server identify the
caller's certificate in the `FOR_CREDENTIAL` metadata.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Final

from swarmpy.core.auth.ca_rotation import trusted_roots
from swarmpy.core.auth.credentials import NEW_CREDENTIAL, is_revoked
from swarmpy.core.model.task import is_live
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.service_accounts import account_with_id
from swarmpy.manager.cancel_scope import run_until_first_done
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Method
from swarmpy.rpc.peer import Peer, PeerCertificate
from swarmpy.security.bearer_tokens import API_AUDIENCES, Claims, verify_token
from swarmpy.security.trust import root_names
from swarmpy.store.view import View

FOR_CREDENTIAL: Final = "swarmpy-for-credential"
PRESENTED: ContextVar[PeerCertificate | None] = ContextVar("presented", default=None)
"""The credential of the call that is being served."""


def certificate_of(peer: Peer, metadata: Mapping[str, Any]) -> PeerCertificate:
    """Return the certificate of the original caller. Only managers may name another's."""
    if peer.is_manager and FOR_CREDENTIAL in metadata:
        return PeerCertificate.decode(str(metadata[FOR_CREDENTIAL]))
    return peer.certificate


def is_trusted(view: View, issuer: str) -> bool:
    """Return whether the CA of this name is trusted now. An unknown issuer is left to TLS."""
    return not issuer or issuer in root_names(trusted_roots(view.cluster))


def authenticate_token(view: View, token: str, now_s: float) -> PeerCertificate:
    """Return the credential that a bearer token stands for. Raises PermissionDenied."""
    return check_token(view, token, now_s, API_AUDIENCES)[1]


def check_token(
    view: View, token: str, now_s: float, audiences: Sequence[str]
) -> tuple[Claims, PeerCertificate]:
    """Return the claims and the credential of a valid token. Raises PermissionDenied."""
    if not len(view.clusters):
        raise PermissionDenied("this manager has not loaded the swarm's state yet")
    claims, issuer = verify_token(token, trusted_roots(view.cluster), now_s, audiences)
    if account_with_id(view, claims.account_id) is None:
        raise PermissionDenied(f"the service account of token {claims.id} no longer exists")
    credential = PeerCertificate(
        claims.account_id, claims.id, issuer, claims.expires_at_s, claims.task_id
    )
    require_valid(view, credential)
    return claims, credential


def require_valid(view: View, certificate: PeerCertificate) -> None:
    """Raise PermissionDenied if the certificate is from a retired CA, is revoked, or is the
    token of a task that has ended.
    """
    if not is_trusted(view, certificate.issuer):
        raise PermissionDenied(
            "this certificate is from a CA that the swarm has replaced",
            remedy="connect again with a new credential: swarmpy kubectl create token NAME",
        )
    if certificate.task_id:
        task = view.tasks.find(certificate.task_id)
        if task is None or not is_live(task):
            raise PermissionDenied(f"the pod of token {certificate.serial} has ended")
    account = view.accounts.find(certificate.account_id)
    if account is not None and is_revoked(account, certificate.serial):
        raise PermissionDenied(
            f"credential {certificate.serial} was revoked", remedy=NEW_CREDENTIAL
        )


async def while_valid(
    ctx: ManagerContext,
    certificate: PeerCertificate,
    method: Method,
    serve: Callable[[], Awaitable[bytes | None]],
) -> bytes | None:
    """Serve a call. A streaming call is aborted as soon as the certificate becomes invalid."""
    require_valid(ctx.store.view, certificate)
    PRESENTED.set(certificate)
    # A connection can outlive its certificate, and with it the record of its revocation.
    if 0 < certificate.expires_at_s < ctx.clock.now():
        raise _expired(certificate)
    if not method.streams_response or certificate == PeerCertificate():
        return await serve()

    async def stream() -> None:
        await serve()

    async def until_invalid() -> None:
        tables = ("accounts", "clusters", *(["tasks"] if certificate.task_id else []))
        with ctx.store.watching(tables) as watch:
            async for _ in watch:
                require_valid(ctx.store.view, certificate)
                account_id = certificate.account_id
                if account_id and account_with_id(ctx.store.view, account_id) is None:
                    raise PermissionDenied("the account of this credential no longer exists")

    async def until_expired() -> None:
        await ctx.clock.sleep(certificate.expires_at_s - ctx.clock.now())
        raise _expired(certificate)

    # Only expiry ends the access of a person whom the provider has removed.
    account = ctx.store.view.accounts.find(certificate.account_id)
    expiry = [until_expired()] if account is not None and account.HasField("sso") else []
    await run_until_first_done(until_invalid(), stream(), *expiry)
    return None


def _expired(certificate: PeerCertificate) -> PermissionDenied:
    return PermissionDenied(f"credential {certificate.serial} has expired", remedy=NEW_CREDENTIAL)
