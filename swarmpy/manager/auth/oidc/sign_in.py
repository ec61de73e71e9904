"""The leader's part of a sign-in: the authorization code flow, which ends in a credential.

client ── BeginSignIn ──> leader        returns the provider's URL and a signed attempt
browser ── signs in ──> provider        redirects to the client with a code
client ── FinishSignIn ──> leader       redeems the code, and issues a credential

The state, the nonce and the PKCE verifier are derived from the attempt with a key that only the
managers have. So nothing is stored for an anonymous client, and any leader can finish a sign-in.
"""

import asyncio
import hmac
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import parse_qsl

from swarmpy.core.auth import sso
from swarmpy.core.auth.audit import printable
from swarmpy.core.auth.credentials import ID_DIGITS, credential_id, with_issued
from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.errors import InvalidInput, PermissionDenied, WrongState
from swarmpy.manager.api.access.credentials import record_of, signer
from swarmpy.manager.auth.rbac import rights_of_user
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.access_pb2 import AccountSpec
from swarmpy.pb.objects_pb2 import Account, Credential
from swarmpy.pb.sign_in_pb2 import FinishSignIn, SignInRequest, SignInResponse
from swarmpy.pb.sso_pb2 import SsoIdentity, SsoSettings
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.certificates import Authority, read_certificate
from swarmpy.security.dashboard_tickets import Ticket, sign_ticket, signing_key, verify_ticket
from swarmpy.security.trust import issuer_of
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

if TYPE_CHECKING:
    from swarmpy.manager.auth.oidc.provider import Provider


ACCOUNT_RETENTION_MS: Final = 30 * 86400 * 1000
"""Longer than a credential: a waiting Kubernetes object is admitted with its author's groups."""
PROVIDER_TIMEOUT_S: Final = 15.0
PROVIDER_THREADS: Final = 4
AGAIN: Final = "log in again"


async def check_provider(settings: SsoSettings) -> None:
    """Raise WrongState or InvalidInput unless the provider can be used now."""
    await _ask(settings, lambda provider: provider.keys())


async def sign_in(ctx: ManagerContext, request: SignInRequest) -> SignInResponse:
    """Serve one step.

    Raises:
        PermissionDenied: the person was not authenticated, or has no role.
        WrongState: single sign-on is off, or the provider is not available.
        InvalidInput: the request is malformed.
    """
    view = await ctx.read()
    settings = view.cluster.sso
    sso.require_enabled(settings)
    key = signing_key(view.cluster.ca_key_pem, f"sign-in {settings.issuer} {settings.client_id}")
    if request.HasField("begin"):
        return await _begin(ctx, settings, key, request.begin.redirect_uri)
    now_s = ctx.clock.now()
    try:
        ticket = verify_ticket(request.finish.attempt, key, now_s)
    except PermissionDenied as error:
        raise PermissionDenied("this sign-in has expired or is not valid", remedy=AGAIN) from error
    attempt = _attempt_of(ticket, key)
    code = _code_in(request.finish.response, settings, attempt)
    claims = await _ask(settings, lambda provider: provider.redeem(attempt, code, now_s))
    return await _issue(ctx, settings, claims, request.finish)


async def _begin(
    ctx: ManagerContext, settings: SsoSettings, key: bytes, redirect_uri: str
) -> SignInResponse:
    if not (sso.is_secure_url(redirect_uri) or sso.is_loopback_url(redirect_uri)):
        raise InvalidInput("invalid redirect URI: expected https, or http on this host")
    expires_at_s = int(ctx.clock.now()) + sso.ATTEMPT_TTL_S
    ticket = Ticket("sign-in", ctx.rng.randbytes(32).hex(), redirect_uri, expires_at_s)
    attempt = _attempt_of(ticket, key)
    return SignInResponse(
        authorization_url=await _ask(
            settings, lambda provider: provider.authorization_url(attempt)
        ),
        attempt=sign_ticket(ticket, key),
        state=attempt.state,
        cluster_id=ctx.store.view.cluster.id,
    )


def _attempt_of(ticket: Ticket, key: bytes) -> sso.Attempt:
    state, nonce, verifier = (
        hmac.digest(key, f"{purpose} {ticket.id}".encode(), "sha256").hex()
        for purpose in ("state", "nonce", "verifier")
    )
    return sso.Attempt(ticket.credential, state, nonce, verifier)


def _code_in(response: str, settings: SsoSettings, attempt: sso.Attempt) -> str:
    """Return the authorization code in the provider's redirect. Raises PermissionDenied."""
    values = dict(parse_qsl(response))
    if not hmac.compare_digest(values.get("state", "").encode(), attempt.state.encode()):
        raise PermissionDenied("the provider's response is for another sign-in", remedy=AGAIN)
    if values.get("iss", settings.issuer) != settings.issuer:  # RFC 9207
        raise PermissionDenied("the response is from another provider", remedy=AGAIN)
    if "error" in values or "code" not in values:
        reason = values.get("error_description") or values.get("error", "it sent no code")
        raise PermissionDenied(
            f"the provider refused the sign-in: {printable(reason)}", remedy=AGAIN
        )
    return values["code"]


async def _issue(
    ctx: ManagerContext, settings: SsoSettings, claims: dict[str, Any], request: FinishSignIn
) -> SignInResponse:
    user = sso.user_in(settings, claims)
    authority, roots_pem = await signer(ctx)

    def decide(tx: Transaction) -> SignInResponse:
        view = tx.view
        if view.cluster.sso != settings:
            raise PermissionDenied("the settings of single sign-on have changed", remedy=AGAIN)
        bound = {group for row in view.role_bindings for group in row.spec.groups}
        groups = sso.groups_in(settings, claims, bound)
        _require_binding(view, user, groups)
        identity = SsoIdentity(subject=str(claims["sub"]), groups=groups)
        kept = _prune_accounts(tx, user, identity.subject, ctx.now_ms)
        account = Account(
            id=ctx.ids.new_id() if kept is None else kept.id,
            spec=AccountSpec(name=user),
            sso=identity,
        )
        record, certificate_pem = _new_credential(ctx, authority, account.id, request.csr_pem)
        records = with_issued(() if kept is None else kept.credentials, record, ctx.now_ms)
        account.credentials.extend(records)
        _store(tx, account)
        namespaces = {grant.namespace for grant in rights_of_user(view, user, groups).grants}
        return SignInResponse(
            user=user,
            groups=groups,
            credential=PeerCertificate(
                account.id, record.id, record.issuer, record.expires_at_ms // 1000
            ).encode(),
            certificate_pem=certificate_pem,
            ca_certificate_pem=roots_pem,
            namespace=min(filter(None, namespaces), default=""),
        )

    response = await ctx.write(decide)
    response.managers.extend(client_endpoints(ctx.managers()))
    return response


def _require_binding(view: View, user: str, groups: list[str]) -> None:
    """A provider may accept anyone in the world, who must not become `system:authenticated`."""
    bindings = (row.spec for row in view.role_bindings)
    if not any(user in one.users or {*groups} & {*one.groups} for one in bindings):
        raise PermissionDenied(
            f"no role binding names {user} or one of their groups ({', '.join(groups) or 'none'})",
            remedy="ask an administrator for a role (docs/operations/single-sign-on.md)",
        )


def _prune_accounts(tx: Transaction, user: str, subject: str, now_ms: int) -> Account | None:
    """Delete the accounts of people who no longer sign in, and return that of `user`.

    If the provider has given the name to someone else, the previous holder's account is deleted.
    """
    kept = None
    for account in [row for row in tx.view.accounts if row.HasField("sso")]:
        is_named = account.spec.name == user
        if is_named and account.sso.subject == subject:
            kept = account
        elif is_named or account.updated_at_ms + ACCOUNT_RETENTION_MS < now_ms:
            tx.accounts.delete(account.id)
    return kept


def _store(tx: Transaction, account: Account) -> None:
    if account.id not in tx.view.accounts:
        tx.accounts.create(account)
        return
    with tx.accounts.edit(account.id) as stored:
        stored.sso.CopyFrom(account.sso)
        del stored.credentials[:]
        stored.credentials.extend(account.credentials)


def _new_credential(
    ctx: ManagerContext, authority: Authority, account_id: str, csr_pem: bytes
) -> tuple[Credential, bytes]:
    """Return the record of a new credential, and its certificate if one was requested."""
    cluster, now_s = ctx.store.view.cluster, ctx.clock.now()
    ttl_s = cluster.sso.credential_ttl_s
    if not csr_pem:
        return Credential(
            id=credential_id(ctx.rng.getrandbits(4 * ID_DIGITS)),
            issuer=issuer_of(authority.ca_certificate_pem),
            issued_at_ms=int(now_s) * 1000,
            expires_at_ms=int(now_s + ttl_s) * 1000,
        ), b""
    certificate_pem = authority.sign(
        csr_pem,
        node_id=account_id,
        role=NODE_ROLE_UNSPECIFIED,
        cluster_id=cluster.id,
        ttl_s=ttl_s,
        now_s=now_s,
    )
    return record_of(read_certificate(certificate_pem)), certificate_pem


async def _ask[T](settings: SsoSettings, question: Callable[[Provider], T]) -> T:
    """Run blocking requests to the provider in a thread."""

    def run() -> T:
        from swarmpy.manager.auth.oidc.provider import connected  # noqa: PLC0415  slow to load

        with connected(settings) as provider:
            return question(provider)

    try:
        async with asyncio.timeout(PROVIDER_TIMEOUT_S):
            return await asyncio.wrap_future(_threads().submit(run))
    except TimeoutError as error:
        raise WrongState(
            f"the provider {settings.issuer} did not respond within {PROVIDER_TIMEOUT_S:g} s",
            remedy="try again later; a manager's local socket works without it",
        ) from error


@cache
def _threads() -> ThreadPoolExecutor:
    """In the default executor, a provider that hangs would also block other API calls."""
    return ThreadPoolExecutor(PROVIDER_THREADS, "oidc")
