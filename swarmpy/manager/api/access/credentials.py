"""Handlers for join tokens, account credentials and access checks.

A join token expires, and its secret is returned once and stored only as a hash. Accounts themselves
are created as objects of a stack.
"""

from cryptography import x509

from swarmpy.core.auth.ca_rotation import pending_nodes, trusted_roots
from swarmpy.core.auth.credentials import (
    ID_DIGITS,
    SHORTEST_SERIAL_DIGITS,
    credential_id,
    parse_id,
    unexpired,
    with_issued,
    with_revoked,
)
from swarmpy.core.auth.rbac import (
    SUPERUSERS,
    Authorizer,
    groups_of_user,
    needed_to_impersonate,
    rule_for,
)
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.credential_check import check_token, is_trusted
from swarmpy.manager.auth.rbac import find_account, rights_of_user, user_of
from swarmpy.manager.auth.service_accounts import account_named, account_with_id, new_claims
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    AccountCredential,
    CertifyAccountRequest,
    CertifyAccountResponse,
    CheckAccessRequest,
    CheckAccessResponse,
    CheckSubjectAccessRequest,
    CheckTokenRequest,
    CheckTokenResponse,
    CreateAccountTokenRequest,
    CreateAccountTokenResponse,
    CreateTokenRequest,
    CreateTokenResponse,
    ListCredentialsRequest,
    ListCredentialsResponse,
    ListTokensRequest,
    ListTokensResponse,
    RevokeCredentialRequest,
    RevokeTokenRequest,
    RevokeTokenResponse,
)
from swarmpy.pb.objects_pb2 import CA_ROTATION_PHASE_TRUST, Account, Credential, JoinToken
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    NODE_STATE_READY,
)
from swarmpy.security.bearer_tokens import API_AUDIENCES, sign_token
from swarmpy.security.certificates import CLOCK_SKEW_S, Authority, read_certificate, subject_of
from swarmpy.security.tokens import SECRET_BYTES, hash_secret, mint
from swarmpy.security.trust import issuer_name, issuer_of
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

TTL_S = 3600.0
TTL_MAX_S = 365 * 86400.0
USES_MAX = 10_000
AUDIENCES_MAX_BYTES = 2048


class Tokens:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def create_token(self, request: CreateTokenRequest) -> CreateTokenResponse:
        """Create a join token. Its secret appears only in the response."""
        ctx = self._ctx
        ttl_s, uses = request.ttl_s or TTL_S, request.uses or 1
        role, node_id = request.role, ""
        if request.node:
            node = find_node(await ctx.read(), request.node)
            role, node_id = node.spec.role, node.id
            if uses != 1:
                raise InvalidInput(
                    f"invalid uses {uses}: expected 1 for a token that restores a node"
                )
        if role not in {NODE_ROLE_WORKER, NODE_ROLE_MANAGER}:
            raise InvalidInput("missing role: expected worker or manager")
        if not 0 < ttl_s <= TTL_MAX_S:
            raise InvalidInput(f"invalid ttl_s {ttl_s:g}: expected more than 0 and at most a year")
        if uses > USES_MAX:
            raise InvalidInput(f"invalid uses {uses}: expected at most {USES_MAX}")
        secret = ctx.rng.randbytes(SECRET_BYTES)
        token = JoinToken(
            id=ctx.ids.new_id(),
            role=role,
            node_id=node_id,
            secret_hash=hash_secret(secret),
            expires_at_ms=ctx.now_ms + int(ttl_s * 1000),
            uses_left=uses,
        )

        def decide(tx: Transaction) -> None:
            tx.join_tokens.create(token)

        await ctx.write(decide)
        local_first = sorted(ctx.managers(), key=lambda node: node.id != ctx.node_id)
        return CreateTokenResponse(
            token=_redacted(ctx.store.view.join_tokens.get(token.id)),
            secret=mint(role, ctx.authority().digest, token.id, secret),
            join_addresses=[node.manager.raft_address for node in local_first],
        )

    async def list_tokens(self, _request: ListTokensRequest) -> ListTokensResponse:
        view = await self._ctx.read()
        return ListTokensResponse(tokens=[_redacted(token) for token in view.join_tokens])

    async def revoke_token(self, request: RevokeTokenRequest) -> RevokeTokenResponse:
        def decide(tx: Transaction) -> None:
            tx.join_tokens.delete(tx.view.join_tokens.resolve(request.id).id)

        await self._ctx.write(decide)
        return RevokeTokenResponse()


def _redacted(token: JoinToken) -> JoinToken:
    copy = JoinToken()
    copy.CopyFrom(token)
    copy.ClearField("secret_hash")
    return copy


NEW_ROOT_WAIT_S = 5.0
"""How long issuing a credential waits for the managers to trust the CA that signs it."""


class Accounts:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def certify_account(self, request: CertifyAccountRequest) -> CertifyAccountResponse:
        """Issue a client certificate for an account, and record it so that it can be revoked."""
        view = await self._ctx.read()
        ttl_s = request.ttl_s or TTL_S
        if not 0 < ttl_s <= TTL_MAX_S:
            raise InvalidInput(f"invalid ttl_s {ttl_s:g}: expected more than 0 and at most a year")
        account = find_account(view, request.account)
        if account.HasField("sso"):
            raise InvalidInput(
                f"{account.spec.name} gets credentials only through single sign-on",
                remedy="that person runs swarmpy login",
            )
        account_id = account.id
        authority, roots_pem = await signer(self._ctx)
        certificate_pem = authority.sign(
            request.csr_pem,
            node_id=account_id,
            role=NODE_ROLE_UNSPECIFIED,
            cluster_id=view.cluster.id,
            ttl_s=ttl_s,
            now_s=self._ctx.clock.now(),
        )
        await self._record(account_id, record_of(read_certificate(certificate_pem)))
        return CertifyAccountResponse(certificate_pem=certificate_pem, ca_certificate_pem=roots_pem)

    async def create_account_token(
        self, request: CreateAccountTokenRequest
    ) -> CreateAccountTokenResponse:
        """Issue a bearer token for an account, and record its id so that it can be revoked."""
        ctx, view = self._ctx, await self._ctx.read()
        ttl_s = request.ttl_s or TTL_S
        if not 0 < ttl_s <= TTL_MAX_S:
            raise InvalidInput(f"invalid ttl_s {ttl_s:g}: expected more than 0 and at most a year")
        if len(" ".join(request.audiences).encode()) > AUDIENCES_MAX_BYTES:
            raise InvalidInput(f"invalid audiences: expected at most {AUDIENCES_MAX_BYTES} bytes")
        account = account_named(view, request.namespace, request.account)
        if account is None:
            raise NotFound(
                f"service account {request.account!r} does not exist in namespace "
                f"{request.namespace!r}",
                remedy="swarmpy get serviceaccounts -A",
            )
        claims = new_claims(
            view,
            account,
            audiences=request.audiences,
            lifetime_s=ttl_s,
            now_s=ctx.clock.now(),
            rng=ctx.rng,
        )
        response = CreateAccountTokenResponse(
            expires_at_ms=claims.expires_at_s * 1000, audiences=claims.audiences
        )
        if request.dry_run:
            return response
        authority, _ = await signer(self._ctx)
        if account.id in view.accounts:  # an implicit account has no row for the record
            record = Credential(
                id=claims.id,
                issuer=issuer_of(authority.ca_certificate_pem),
                issued_at_ms=claims.issued_at_s * 1000,
                expires_at_ms=response.expires_at_ms,
            )
            await self._record(account.id, record)
        response.token = sign_token(claims, authority.ca_certificate_pem, authority.ca_key_pem)
        return response

    async def _record(self, account_id: str, record: Credential) -> None:
        def decide(tx: Transaction) -> None:
            records = valid_credentials(tx.view, tx.view.accounts.get(account_id), self._ctx.now_ms)
            store_credentials(tx, account_id, with_issued(records, record, self._ctx.now_ms))

        await self._ctx.write(decide)

    async def check_access(self, request: CheckAccessRequest) -> CheckAccessResponse:
        """Return whether the caller, or an account that it may impersonate, may do something."""
        rights = _rights_to_check(await self._ctx.read(), request.account)
        if request.enforce:
            rights.require([request.question])
        allowed = rights.allows(request.question)
        missing = "" if allowed else rule_for(request.question)
        response = CheckAccessResponse(user=rights.user, allowed=allowed, missing=missing)
        if not request.HasField("question"):
            response.rules_digest = rights.digest()
        if request.HasField("rules_in"):
            grants = (held for held in rights.grants if held.namespace in {"", request.rules_in})
            response.rules.SetInParent()
            response.rules.rules.extend(rule for grant in grants for rule in grant.rules)
        return response

    async def check_subject_access(self, request: CheckSubjectAccessRequest) -> CheckAccessResponse:
        """Return whether a user with exactly these groups may do something."""
        view = await self._ctx.read()
        rights = rights_of_user(view, request.user, request.groups, implies_groups=False)
        allowed = rights.allows(request.question)
        missing = "" if allowed else rule_for(request.question)
        return CheckAccessResponse(user=rights.user, allowed=allowed, missing=missing)

    async def check_token(self, request: CheckTokenRequest) -> CheckTokenResponse:
        """Return the identity of a bearer token, or why it is not valid."""
        view, audiences = await self._ctx.read(), request.audiences or API_AUDIENCES
        try:
            claims, _ = check_token(view, request.token, self._ctx.clock.now(), audiences)
        except PermissionDenied as error:
            return CheckTokenResponse(error=error.message)
        account = account_with_id(view, claims.account_id)
        assert account is not None, "check_token has found it"
        user = user_of(view, account)
        return CheckTokenResponse(
            user=user,
            groups=groups_of_user(user, account.sso.groups),
            audiences=[audience for audience in audiences if audience in claims.audiences],
            account_id=claims.account_id,
            credential_id=claims.id,
            task_id=claims.task_id,
            task_name=claims.task_name,
        )

    async def list_credentials(self, request: ListCredentialsRequest) -> ListCredentialsResponse:
        """List the recorded credentials that have not expired, including revoked ones."""
        view = await self._ctx.read()
        accounts = [find_account(view, request.account)] if request.account else view.accounts
        listed = ListCredentialsResponse()
        for account in sorted(accounts, key=lambda entry: entry.spec.name):
            listed.credentials.extend(
                _describe(view, account, valid_credentials(view, account, self._ctx.now_ms))
            )
        return listed

    async def revoke_credential(self, request: RevokeCredentialRequest) -> AccountCredential:
        """Revoke one credential. Revoking it again changes nothing."""
        await self._ctx.read()

        def decide(tx: Transaction) -> AccountCredential:
            view, now_ms = tx.view, self._ctx.now_ms
            account, found = _find_credential(view, request, now_ms)
            record = Credential(revoked_at_ms=now_ms)
            record.MergeFrom(found)  # keeps an earlier revocation time
            store_credentials(
                tx,
                account.id,
                with_revoked(valid_credentials(view, account, now_ms), record, now_ms),
            )
            return _describe(view, account, [record])[0]

        return await self._ctx.write(decide)


async def signer(ctx: ManagerContext) -> tuple[Authority, bytes]:
    """Return the CA for a new credential, and the roots that its holder must trust.

    During a rotation that is always the new CA, so that the credential outlasts it.
    """
    view = ctx.store.view
    deadline_s = ctx.clock.monotonic() + NEW_ROOT_WAIT_S
    while (rotation := view.cluster.ca_rotation).phase == CA_ROTATION_PHASE_TRUST:
        ready = [node for node in ctx.managers() if node.status.state == NODE_STATE_READY]
        if not pending_nodes(rotation, ready) or ctx.clock.monotonic() >= deadline_s:
            new_pem = rotation.new_certificate_pem
            return Authority(new_pem, rotation.new_key_pem), new_pem + rotation.old_certificate_pem
        await ctx.clock.sleep(NEW_ROOT_WAIT_S / 50)
    return ctx.authority(), trusted_roots(view.cluster)


def _find_credential(
    view: View, request: RevokeCredentialRequest, now_ms: int
) -> tuple[Account, Credential]:
    """Return the account and the credential record for a request. The record may be new."""
    if request.certificate_pem:
        if request.id or request.account:
            raise InvalidInput("give either a certificate, or an id and its account")
        certificate = read_certificate(request.certificate_pem)
        subject = subject_of(certificate)
        account = view.accounts.find(subject.node_id)
        if account is None:
            raise NotFound(
                "this certificate does not belong to an account of this swarm",
                remedy="a deleted account needs no revocation; for a node: swarmpy node rm",
            )
        record = record_of(certificate)
        return account, next(
            (credential for credential in account.credentials if credential.id == record.id), record
        )
    digits = parse_id(request.id)
    serial = digits.zfill(ID_DIGITS)
    accounts = [find_account(view, request.account)] if request.account else list(view.accounts)
    found = [
        (account, credential)
        for account in view.accounts
        for credential in unexpired(account.credentials, now_ms)
        if credential.id == serial or (credential.id.startswith(digits) and account in accounts)
    ]
    if len(found) > 1:
        raise InvalidInput(
            f"{len(found)} credential ids begin with {digits}", remedy="give more digits"
        )
    if found and found[0][0] not in accounts:
        raise InvalidInput(f"credential {serial} does not belong to account {request.account}")
    if found:
        return found[0]
    if not request.account or len(digits) < SHORTEST_SERIAL_DIGITS:
        raise NotFound(
            f"there is no record of credential {digits}",
            remedy="see swarmpy credential ls; for an unrecorded credential, give its file, or its "
            "full serial number and --account",
        )
    return accounts[0], Credential(id=serial, expires_at_ms=now_ms + int(TTL_MAX_S * 1000))


def valid_credentials(view: View, account: Account, now_ms: int) -> list[Credential]:
    """Return the records without those that have expired or whose CA was retired."""
    return [
        record
        for record in unexpired(account.credentials, now_ms)
        if is_trusted(view, record.issuer)
    ]


def record_of(certificate: x509.Certificate) -> Credential:
    return Credential(
        id=credential_id(certificate.serial_number),
        issuer=issuer_name(certificate),
        issued_at_ms=int(certificate.not_valid_before_utc.timestamp() + CLOCK_SKEW_S) * 1000,
        expires_at_ms=int(certificate.not_valid_after_utc.timestamp()) * 1000,
    )


def store_credentials(tx: Transaction, account_id: str, records: list[Credential]) -> None:
    with tx.accounts.edit(account_id) as account:
        del account.credentials[:]
        account.credentials.extend(records)


def _describe(view: View, account: Account, records: list[Credential]) -> list[AccountCredential]:
    user = user_of(view, account)
    return [
        AccountCredential(account_id=account.id, user=user, credential=record) for record in records
    ]


def _rights_to_check(view: View, account: str) -> Authorizer:
    """Return the caller's rights, or those of `account` if one is named.

    Raises:
        PermissionDenied: the caller may not impersonate that account.
        NotFound: there is no such account.
    """
    call = CALLER.get()
    own = rights_of_user(view, "", [SUPERUSERS]) if call is None else call.authorize(view)
    if not account:
        return own
    try:
        user = user_of(view, find_account(view, account))
    except NotFound:
        own.require(needed_to_impersonate(account, ()))  # do not reveal which accounts exist
        raise
    if user == own.user:
        return own
    own.require(needed_to_impersonate(user, ()))
    return rights_of_user(view, user)
