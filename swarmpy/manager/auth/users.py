"""Finds users, and keeps their accounts from callers that may only edit service accounts."""

from collections.abc import Iterator

from swarmpy.core.auth.credentials import INVITATION_PREFIX
from swarmpy.core.auth.users import binding_name, member_permission
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.auth.service_accounts import account_named
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.objects_pb2 import Account
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def user_named(view: View, namespace: str, name: str) -> Account | None:
    """Return the account of a user; None also for an ordinary service account."""
    account = account_named(view, namespace, name)
    return account if account is not None and account.HasField("user") else None


def invited_account(view: View, subject_id: str) -> Account | None:
    """Return the account that a certificate with this subject is an invitation for."""
    if not subject_id.startswith(INVITATION_PREFIX):
        return None
    return view.accounts.find(subject_id.removeprefix(INVITATION_PREFIX))


def member_permissions(tx: Transaction) -> Iterator[AccessQuestion]:
    """Yield the permissions on members that the service accounts in a transaction need.

    Otherwise `edit` could delete an admin's account, directly or through an owner reference, and
    take over its role binding with a service account of the same name.
    """
    view, namespaces = tx.view, Namespaces(tx.view)

    def names_of(account: Account) -> tuple[str, str]:
        namespace = namespaces.of_object(account)
        return namespace, account.spec.name.removeprefix(f"{namespace}_")

    for account in tx.accounts.removed():
        if account.HasField("user"):
            yield member_permission("delete", *names_of(account))
    for old, account in tx.accounts.written():
        if old is None and view.role_bindings.by("name", binding_name(*names_of(account))):
            yield member_permission("create", *names_of(account))
    for _, row in tx.kubernetes_objects.written():
        is_account = (row.group, row.kind) == ("", "ServiceAccount")
        if is_account and user_named(view, row.namespace, row.name):
            yield member_permission("delete", row.namespace, row.name)
