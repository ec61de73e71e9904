"""Handlers that add, list and remove users, and exchange an invitation for a credential."""

from collections.abc import Sequence
from typing import Final

from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.core.auth.credentials import INVITATION_PREFIX, with_issued
from swarmpy.core.auth.pod_security import (
    BASELINE,
    ENFORCE_LABEL,
    KEPT_LABEL,
    LEVELS,
    RESTRICTED,
    is_privileged_since_upgrade,
    level_of,
)
from swarmpy.core.auth.rbac import BUILT_IN_ROLES, USER_PREFIX, Grant, describe_request
from swarmpy.core.auth.users import (
    CREDENTIAL_TTL_S,
    INVITATION_TTL_MAX_S,
    INVITATION_TTL_S,
    binding_name,
    check_user_name,
    excess,
    member_permission,
    only_views,
)
from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import AlreadyExists, InvalidInput, NotFound, PermissionDenied, TokenRefused
from swarmpy.manager.api.access.credentials import (
    TTL_MAX_S,
    record_of,
    signer,
    store_credentials,
    valid_credentials,
)
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.auth.credential_check import PRESENTED, is_trusted
from swarmpy.manager.auth.rbac import namespace_of, rights_of_user, user_of
from swarmpy.manager.auth.users import invited_account, user_named
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.kubernetes.permissions import caller_rights
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule, AccountSpec, RoleBindingSpec
from swarmpy.pb.objects_pb2 import Account, Credential, RoleBinding, Stack, UserRecord
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_UNSPECIFIED
from swarmpy.pb.users_pb2 import (
    USER_STATE_ACTIVE,
    USER_STATE_EXPIRED,
    USER_STATE_INVITED,
    AcceptInvitationRequest,
    AcceptInvitationResponse,
    AddUserRequest,
    AddUserResponse,
    ListUsersRequest,
    ListUsersResponse,
    RemoveUserRequest,
    RemoveUserResponse,
    User,
)
from swarmpy.rpc.address import split_address
from swarmpy.rpc.peer import PeerCertificate
from swarmpy.security.certificates import Authority, new_key_and_csr, read_certificate
from swarmpy.security.invitations import Invitation
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

ADDRESSES_MAX: Final = 7
ADDRESS_MAX_BYTES: Final = 260


class Users:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def add_user(self, request: AddUserRequest) -> AddUserResponse:
        """Create a user or set its role, and issue an invitation that replaces its open one.

        Raises:
            PermissionDenied: the user would have a permission that the caller lacks.
            AlreadyExists: a service account has the name.
            NotFound: the role does not exist.
        """
        ctx = self._ctx
        _validate(request)
        await ctx.read()
        authority, roots_pem = await signer(ctx)
        key_pem, csr_pem = new_key_and_csr()
        endpoints = client_endpoints(ctx.managers()[:ADDRESSES_MAX])
        addresses = tuple(request.addresses or (one.api_address for one in endpoints))
        ttl_s = request.invitation_ttl_s or INVITATION_TTL_S

        def decide(tx: Transaction) -> AddUserResponse:
            namespace, name = request.namespace, request.name
            existing = user_named(tx.view, namespace, name)
            is_new_namespace = not tx.view.stacks.by("name", namespace)
            if is_new_namespace:
                _require(tx.view, AccessQuestion(verb="create", resource="namespaces"))
            stack = StackChanges(ctx, tx).ensure_stack(namespace)
            account_id = (existing or self._create_account(tx, stack, name)).id
            if request.role or existing is None:
                self._bind(tx, stack, name, request.role)
            _require_no_escalation(tx.view, stack, request)
            subject_id = INVITATION_PREFIX + account_id
            certificate_pem = self._sign(authority, csr_pem, subject_id, ttl_s)
            with tx.accounts.edit(account_id) as account:
                account.user.CopyFrom(
                    UserRecord(
                        added_by=ACTOR.get() or ADMINISTRATOR,
                        invitation=record_of(read_certificate(certificate_pem)),
                        credential_ttl_s=request.credential_ttl_s or CREDENTIAL_TTL_S,
                    )
                )
            level, is_changed = _set_pod_security(tx, stack, request)
            identity = NodeIdentity.read(certificate_pem, key_pem, roots_pem)
            return AddUserResponse(
                user=User(account_id=account_id),
                invitation=Invitation(name, namespace, addresses, identity).text,
                created=existing is None,
                created_namespace=is_new_namespace,
                pod_security=level,
                changed_pod_security=is_changed,
            )

        response = await ctx.write(decide)
        response.user.CopyFrom(self._describe(response.user.account_id))
        return response

    async def list_users(self, request: ListUsersRequest) -> ListUsersResponse:
        """List the caller, and the users of the namespaces whose members it may list."""
        view = await self._ctx.read()
        rights = caller_rights(view)
        users = [self._describe(row.id) for row in view.accounts if row.HasField("user")]
        return ListUsersResponse(
            users=[
                user
                for user in sorted(users, key=lambda user: (user.namespace, user.name))
                if request.namespace in {"", user.namespace}
                if rights is None
                or rights.user == user.subject
                or rights.allows(member_permission("list", user.namespace))
            ]
        )

    async def remove_user(self, request: RemoveUserRequest) -> RemoveUserResponse:
        """Delete a user's account, which invalidates its credentials and its invitation.

        It is removed from all role bindings, so that a later account of its name inherits nothing.
        """

        def decide(tx: Transaction) -> None:
            account = user_named(tx.view, request.namespace, request.name)
            if account is None:
                raise NotFound(
                    f"namespace {request.namespace!r} has no user {request.name!r}",
                    remedy="swarmpy user ls",
                )
            tx.accounts.delete(account.id)
            subject = user_of(tx.view, account)
            for row in tx.view.role_bindings:
                if subject in row.spec.users:
                    _unbind(tx, row, subject)

        await self._ctx.write(decide)
        return RemoveUserResponse()

    async def accept_invitation(self, request: AcceptInvitationRequest) -> AcceptInvitationResponse:
        """Use up the invitation that the caller has presented, and issue its user a certificate.

        Raises:
            TokenRefused: the caller has no open invitation.
            InvalidInput: the certificate signing request is invalid; the invitation stays open.
        """
        ctx, presented = self._ctx, PRESENTED.get() or PeerCertificate()
        await ctx.read()
        authority, roots_pem = await signer(ctx)

        def decide(tx: Transaction) -> tuple[str, bytes]:
            account = _require_invited(tx.view, presented, ctx.now_ms)
            pem = self._sign(authority, request.csr_pem, account.id, account.user.credential_ttl_s)
            records = valid_credentials(tx.view, account, ctx.now_ms)
            issued = record_of(read_certificate(pem))
            store_credentials(tx, account.id, with_issued(records, issued, ctx.now_ms))
            with tx.accounts.edit(account.id) as edited:
                edited.user.ClearField("invitation")
            return account.id, pem

        account_id, certificate_pem = await ctx.write(decide)
        return AcceptInvitationResponse(
            user=self._describe(account_id),
            certificate_pem=certificate_pem,
            ca_certificate_pem=roots_pem,
            managers=client_endpoints(ctx.managers()),
        )

    def _sign(self, authority: Authority, csr_pem: bytes, subject_id: str, ttl_s: float) -> bytes:
        return authority.sign(
            csr_pem,
            node_id=subject_id,
            role=NODE_ROLE_UNSPECIFIED,
            cluster_id=self._ctx.store.view.cluster.id,
            ttl_s=ttl_s,
            now_s=self._ctx.clock.now(),
        )

    def _create_account(self, tx: Transaction, stack: Stack, name: str) -> Account:
        spec = AccountSpec(name=f"{stack.name}_{name}")
        if tx.view.accounts.by("name", spec.name):
            raise AlreadyExists(
                f"the name {name!r} belongs to the service account {spec.name}",
                remedy="choose another name",
            )
        return tx.accounts.create(Account(id=self._ctx.ids.new_id(), spec=spec, stack_id=stack.id))

    def _bind(self, tx: Transaction, stack: Stack, name: str, role: str) -> None:
        spec = RoleBindingSpec(
            name=binding_name(stack.name, name),
            role=_find_role(tx.view, stack, role)[0],
            users=[f"{USER_PREFIX}{stack.name}:{name}"],
        )
        for row in tx.view.role_bindings.by("name", spec.name):
            if row.stack_id != stack.id:
                raise AlreadyExists.named("role binding", spec.name)
            if row.spec == spec:
                return
            tx.role_bindings.delete(row.id)  # as in Kubernetes, a binding's role never changes
        tx.role_bindings.create(
            RoleBinding(id=self._ctx.ids.new_id(), spec=spec, stack_id=stack.id)
        )

    def _describe(self, account_id: str) -> User:
        view, now_ms = self._ctx.store.view, self._ctx.now_ms
        account = view.accounts.get(account_id)
        namespace, subject = namespace_of(view, account), user_of(view, account)
        bindings = (row.spec for row in view.role_bindings.by("stack_id", account.stack_id))
        roles = {one.role.removeprefix(f"{namespace}_") for one in bindings if subject in one.users}
        records = valid_credentials(view, account, now_ms)
        valid_ms = max((one.expires_at_ms for one in records if not one.revoked_at_ms), default=0)
        invited_ms = _open_invitation(view, account, now_ms).expires_at_ms
        inactive = USER_STATE_INVITED if invited_ms else USER_STATE_EXPIRED
        return User(
            name=account.spec.name.removeprefix(f"{namespace}_"),
            namespace=namespace,
            roles=sorted(roles),
            state=USER_STATE_ACTIVE if valid_ms else inactive,
            invitation_expires_at_ms=invited_ms,
            credential_expires_at_ms=valid_ms,
            added_by=account.user.added_by,
            created_at_ms=account.created_at_ms,
            account_id=account.id,
            subject=subject,
        )


def _validate(request: AddUserRequest) -> None:
    validate_stack(StackSpec(name=request.namespace))
    check_user_name(request.namespace, request.name)
    for what, ttl_s, limit_s in (
        ("invitation", request.invitation_ttl_s, INVITATION_TTL_MAX_S),
        ("credential", request.credential_ttl_s, TTL_MAX_S),
    ):
        if not 0 <= ttl_s <= limit_s:
            raise InvalidInput(
                f"invalid lifetime of the {what}, {ttl_s:g} s: expected more than 0 and at most "
                f"{limit_s / 86400:g} days"
            )
    if request.pod_security not in {"", *LEVELS}:
        raise InvalidInput(
            f"invalid pod security level {request.pod_security!r}: expected one of "
            + ", ".join(LEVELS)
        )
    addresses = request.addresses
    if len(addresses) > ADDRESSES_MAX or any(len(one) > ADDRESS_MAX_BYTES for one in addresses):
        raise InvalidInput(f"invalid addresses: expected at most {ADDRESSES_MAX} of HOST:PORT")
    for address in addresses:
        split_address(address)


def _require(view: View, question: AccessQuestion) -> None:
    if (rights := caller_rights(view)) is not None:
        rights.require([question])


def _find_role(view: View, stack: Stack, role: str) -> tuple[str, Sequence[AccessRule]]:
    """Return the stored name and the rules of a cluster role, or else of the namespace's role."""
    remedy = "use the role view, edit or admin"
    if not role:
        raise InvalidInput("a new user needs a role", remedy=remedy)
    if role == "cluster-admin":
        raise InvalidInput(
            "a member of a namespace cannot have the role cluster-admin",
            remedy=f"{remedy}; for a cluster administrator, see docs/guides/teams.md",
        )
    for name, stack_id in ((role, ""), (f"{stack.name}_{role}", stack.id)):
        for row in view.roles.by("name", name):
            if row.stack_id == stack_id:
                return name, row.spec.rules
        if name in BUILT_IN_ROLES:
            return name, BUILT_IN_ROLES[name]
    raise NotFound(
        f"there is no role {role!r} in the cluster or in namespace {stack.name!r}", remedy=remedy
    )


def _require_no_escalation(view: View, stack: Stack, request: AddUserRequest) -> None:
    """The caller could accept the invitation itself, so it needs every permission of the user.

    That includes what other bindings give to the user's name, in any namespace.
    """
    rights = caller_rights(view)
    if rights is None:
        return
    if request.role:
        granted = Grant(stack.name, _find_role(view, stack, request.role)[1])
        for question in excess([granted], rights.grants):
            raise PermissionDenied(
                f"{rights.user} may not grant the role {request.role!r}, because it may not "
                f"{describe_request(question)} itself",
                remedy="choose a smaller role, or ask a cluster administrator",
            )
    bound = rights_of_user(view, f"{USER_PREFIX}{stack.name}:{request.name}")
    if any(True for _ in excess(bound.grants, rights.grants)):
        raise PermissionDenied(
            f"{rights.user} may not invite {request.name!r}, because role bindings give that "
            "name permissions that the caller lacks",
            remedy="ask a cluster administrator",
        )


def _set_pod_security(tx: Transaction, stack: Stack, request: AddUserRequest) -> tuple[str, bool]:
    """Return the level that applies to members, and whether the namespace's label was changed."""
    is_chosen = not is_privileged_since_upgrade(stack.labels)
    labelled = level_of(stack.labels, ENFORCE_LABEL) if is_chosen else ""
    default = tx.view.cluster.spec.default_pod_security
    # The default does not bind an administrator, whose containers a member could enter.
    current = labelled or (default if default == RESTRICTED else "")
    wanted = request.pod_security
    bound = rights_of_user(tx.view, f"{USER_PREFIX}{stack.name}:{request.name}").grants
    grants = [grant for grant in bound if grant.namespace in {"", stack.name}]
    if request.role:
        grants.append(Grant(stack.name, _find_role(tx.view, stack, request.role)[1]))
    if not wanted and (current or only_views(grants)):
        return current, False
    level = wanted or BASELINE
    if level == labelled:
        return level, False
    if current or level != BASELINE:
        _require(tx.view, AccessQuestion(verb="patch", resource="namespaces", name=stack.name))
    with tx.stacks.edit(stack.id) as edited:
        edited.labels[ENFORCE_LABEL] = level
        edited.labels.pop(KEPT_LABEL, None)
    return level, True


def _unbind(tx: Transaction, row: RoleBinding, subject: str) -> None:
    others = [user for user in row.spec.users if user != subject]
    if others or row.spec.groups:
        with tx.role_bindings.edit(row.id) as edited:
            edited.spec.users[:] = others
    else:
        tx.role_bindings.delete(row.id)


def _open_invitation(view: View, account: Account, now_ms: int) -> Credential:
    """Return the record of the invitation that can be accepted now, or an empty one."""
    record = account.user.invitation
    is_open = now_ms < record.expires_at_ms and is_trusted(view, record.issuer)
    return record if is_open else Credential()


def _require_invited(view: View, presented: PeerCertificate, now_ms: int) -> Account:
    remedy = "ask for a new one: swarmpy user add"
    if not presented.account_id.startswith(INVITATION_PREFIX):
        raise TokenRefused("the caller's credential is not an invitation", remedy=remedy)
    account = invited_account(view, presented.account_id)
    if account is None:
        raise TokenRefused("the user of this invitation was removed", remedy=remedy)
    if not presented.serial or presented.serial != _open_invitation(view, account, now_ms).id:
        raise TokenRefused(
            "this invitation was already accepted, has expired, or was replaced by a newer one",
            remedy=f"{remedy}; if somebody else may have accepted it, have the user removed "
            "first: swarmpy user rm",
        )
    return account
