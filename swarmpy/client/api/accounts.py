"""Client methods for users and other accounts, RBAC checks and the audit log."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from swarmpy.client.accounts import Membership
from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.errors import WrongState
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule
from swarmpy.pb.audit_pb2 import AuditEntries, AuditQuery
from swarmpy.pb.control_pb2 import (
    AccountCredential,
    CertifyAccountRequest,
    CheckAccessRequest,
    CheckAccessResponse,
    CheckSubjectAccessRequest,
    CheckTokenRequest,
    CheckTokenResponse,
    CreateAccountTokenRequest,
    CreateAccountTokenResponse,
    ListCredentialsRequest,
    RevokeCredentialRequest,
)
from swarmpy.pb.users_pb2 import (
    AcceptInvitationRequest,
    AddUserRequest,
    AddUserResponse,
    ListUsersRequest,
    RemoveUserRequest,
    User,
)

if TYPE_CHECKING:
    from swarmpy.security.node_identity import NodeIdentity


class AccountCalls(Calls):
    """An account is referenced by ID, by name, or by its Kubernetes user name,
    "system:serviceaccount:NAMESPACE:NAME".
    """

    async def add_user(  # noqa: PLR0913  # one parameter per option of `user add`
        self,
        name: str,
        namespace: str,
        *,
        role: str = "",
        invitation_ttl_s: float = 0,
        credential_ttl_s: float = 0,
        pod_security: str = "",
        addresses: Sequence[str] = (),
        accept: Sequence[str] = (),
    ) -> AddUserResponse:
        """Create a member of a namespace, and return a one-time invitation for it.

        An existing user gets `role`, if one is given, and a new invitation in place of its open
        one; its credentials stay valid. The lifetimes default to 3 and 90 days. Without
        `pod_security`, a namespace that has no level gets baseline, unless the role only views.
        `addresses` replace the managers' own in the invitation.

        Raises:
            PermissionDenied: the user would have a permission that the caller lacks.
            AlreadyExists: a service account has the name.
            NotFound: the role does not exist.
            StateConflict: it would get a removed stack's data, and `accept` lacks LessProtection.
        """
        request = AddUserRequest(
            name=name,
            namespace=namespace,
            role=role,
            invitation_ttl_s=invitation_ttl_s,
            credential_ttl_s=credential_ttl_s,
            pod_security=pod_security,
            addresses=addresses,
            accept=accepted_codes(accept),
        )
        return await self.connection.write(lambda c: c.AddUser, request)

    async def users(self, namespace: str = "") -> list[User]:
        """Return the users of a namespace, or all that the caller may see."""
        request = ListUsersRequest(namespace=namespace)
        return list((await self.connection.read(lambda c: c.ListUsers, request)).users)

    async def remove_user(self, name: str, namespace: str) -> None:
        """Remove a user. Its credentials and its invitation stop working. Raises NotFound."""
        request = RemoveUserRequest(name=name, namespace=namespace)
        await self.connection.write(lambda c: c.RemoveUser, request)

    async def accept_invitation(self) -> Membership:
        """Exchange the invitation that this client is connected with for a credential.

        Connect with the `addresses` and the `identity` that `Invitation.parse` of
        `swarmpy.security.invitations` returns. The private key is generated locally.

        Raises:
            TokenRefused: the invitation was accepted or replaced, or its user was removed.
        """
        from swarmpy.security.certificates import new_key_and_csr  # noqa: PLC0415  slow to load
        from swarmpy.security.node_identity import NodeIdentity  # noqa: PLC0415

        key_pem, csr_pem = new_key_and_csr()
        request = AcceptInvitationRequest(csr_pem=csr_pem)
        response = await self.connection.write(lambda c: c.AcceptInvitation, request)
        identity = NodeIdentity.read(response.certificate_pem, key_pem, response.ca_certificate_pem)
        managers = tuple(response.managers)
        return Membership(response.user, identity, managers, self.connection.address)

    async def certify_account(self, account: str, *, ttl_s: float = 0) -> NodeIdentity:
        """Issue an identity for use with `Client.connect`. A `ttl_s` of 0 means one hour.

        The private key is generated locally.

        Raises:
            NotFound: the account does not exist.
        """
        from swarmpy.security.certificates import new_key_and_csr  # noqa: PLC0415  slow to load
        from swarmpy.security.node_identity import NodeIdentity  # noqa: PLC0415

        key_pem, csr_pem = new_key_and_csr()
        request = CertifyAccountRequest(account=account, csr_pem=csr_pem, ttl_s=ttl_s)
        response = await self.connection.read(lambda c: c.CertifyAccount, request)
        return NodeIdentity.read(response.certificate_pem, key_pem, response.ca_certificate_pem)

    async def create_account_token(
        self,
        namespace: str,
        account: str,
        *,
        audiences: Sequence[str] = (),
        ttl_s: float = 0,
        dry_run: bool = False,
    ) -> CreateAccountTokenResponse:
        """Issue a bearer token, by default for the Kubernetes API and for one hour.

        Raises:
            NotFound: the namespace has no account with this name.
        """
        request = CreateAccountTokenRequest(
            namespace=namespace, account=account, audiences=audiences, ttl_s=ttl_s, dry_run=dry_run
        )
        return await self.connection.read(lambda c: c.CreateAccountToken, request)

    async def check_access(
        self, question: AccessQuestion | None = None, *, account: str = "", enforce: bool = False
    ) -> CheckAccessResponse:
        """Return whether the caller, or `account`, may perform an action, and its user name.

        Raises:
            PermissionDenied: the caller may not impersonate `account`, or `enforce` is set and
                access is denied. The managers audit both.
        """
        request = CheckAccessRequest(account=account, question=question, enforce=enforce)
        return await self.connection.read(lambda c: c.CheckAccess, request)

    async def check_subject_access(
        self, user: str, groups: Sequence[str], question: AccessQuestion, *, local: bool = False
    ) -> CheckAccessResponse:
        """Return whether a user with exactly these groups may perform an action.

        Raises:
            PermissionDenied: the caller may not create `subjectaccessreviews`, or with `local`,
                `localsubjectaccessreviews` in the question's namespace.
        """
        request = CheckSubjectAccessRequest(
            user=user, groups=groups, question=question, local=local
        )
        return await self.connection.read(lambda c: c.CheckSubjectAccess, request)

    async def check_token(self, token: str, audiences: Sequence[str] = ()) -> CheckTokenResponse:
        """Return the user of a bearer token, or in `error` why it is not valid.

        Raises:
            PermissionDenied: the caller may not create `tokenreviews`.
        """
        request = CheckTokenRequest(token=token, audiences=audiences)
        return await self.connection.read(lambda c: c.CheckToken, request)

    async def access_rules(self, namespace: str, *, account: str = "") -> list[AccessRule]:
        """Return the rules that apply to the caller, or to `account`, in a namespace."""
        request = CheckAccessRequest(account=account, rules_in=namespace)
        response = await self.connection.read(lambda c: c.CheckAccess, request)
        return list(response.rules.rules)

    async def require_impersonation(self, user: str) -> None:
        """Check that the managers run this context's calls as `user`.

        Raises:
            PermissionDenied: the caller may not impersonate the user.
            WrongState: the calls run as another user.
        """
        if (await self.check_access()).user != user:
            raise WrongState(f"the calls do not run as {user}")

    async def audit_entries(self, query: AuditQuery | None = None) -> AuditEntries:
        """Search the audit logs of all managers; by default for the newest 100 entries."""
        return await self.connection.read(lambda c: c.ListAuditEntries, query or AuditQuery())

    async def credentials(self, account: str = "") -> list[AccountCredential]:
        """Return the unexpired credentials of one account, or of all, including revoked ones."""
        request = ListCredentialsRequest(account=account)
        return list((await self.connection.read(lambda c: c.ListCredentials, request)).credentials)

    async def revoke_credential(
        self, credential_id: str = "", *, account: str = "", certificate_pem: bytes = b""
    ) -> AccountCredential:
        """Revoke one credential, named by its id (or a unique prefix) or by its certificate.

        A credential without a record needs its certificate, or its whole id and `account`.

        Raises:
            NotFound: there is no such credential or account.
            WrongState: a manager runs a version that would ignore the revocation.
        """
        request = RevokeCredentialRequest(
            id=credential_id, account=account, certificate_pem=certificate_pem
        )
        return await self.connection.write(lambda c: c.RevokeCredential, request)
