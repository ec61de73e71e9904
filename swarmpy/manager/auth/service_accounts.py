"""Finds service accounts, including a namespace's implicit `default`, and builds token claims."""

import random
from collections.abc import Sequence
from typing import Final

from swarmpy.core.auth import sso
from swarmpy.core.auth.credentials import ID_DIGITS, credential_id
from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT
from swarmpy.core.model.service import NO_STACK
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.pb.access_pb2 import AccountSpec
from swarmpy.pb.objects_pb2 import Account
from swarmpy.security.bearer_tokens import ISSUER, Claims
from swarmpy.store.view import View

IMPLICIT_PREFIX: Final = "default-of-"
"""With a stack's id, the id of its implicit account, which therefore ends with the stack."""


def account_with_id(view: View, account_id: str) -> Account | None:
    """Return a stored or an implicit account."""
    if not account_id.startswith(IMPLICIT_PREFIX):
        return view.accounts.find(account_id)
    stack_id = account_id.removeprefix(IMPLICIT_PREFIX)
    stack = view.stacks.find(stack_id)
    if stack is None and stack_id:
        return None
    name = f"{NO_STACK if stack is None else stack.name}_{DEFAULT_ACCOUNT}"
    return Account(id=account_id, stack_id=stack_id, spec=AccountSpec(name=name))


def account_named(view: View, namespace: str, name: str) -> Account | None:
    """Return an account of exactly this namespace: "a" has no account "b_c" of "a_b"."""
    namespaces = Namespaces(view)
    for account in view.accounts.by("name", f"{namespace}_{name}"):
        if namespaces.of_object(account) == namespace:
            return account
    if name != DEFAULT_ACCOUNT:
        return None
    if namespace == NO_STACK:  # this namespace exists without a stack
        return account_with_id(view, IMPLICIT_PREFIX)
    stack = namespaces.named(namespace)
    return None if stack is None else account_with_id(view, IMPLICIT_PREFIX + stack.id)


def sso_account(view: View, user: str) -> Account | None:
    """Return the account of a person who has signed in through single sign-on."""
    named = view.accounts.by("name", user) if user.startswith(sso.PREFIX) else ()
    return next((account for account in named if account.HasField("sso")), None)


def new_claims(
    view: View,
    account: Account,
    *,
    audiences: Sequence[str],
    lifetime_s: float,
    now_s: float,
    rng: random.Random,
) -> Claims:
    """Return the claims of a new token. Without audiences, it is for the Kubernetes API."""
    namespace = Namespaces(view).of_object(account)
    return Claims(
        id=credential_id(rng.getrandbits(4 * ID_DIGITS)),
        namespace=namespace,
        account_name=account.spec.name.removeprefix(f"{namespace}_"),
        account_id=account.id,
        audiences=tuple(filter(None, audiences)) or (ISSUER,),
        issued_at_s=int(now_s),
        expires_at_s=int(now_s + lifetime_s),
    )
