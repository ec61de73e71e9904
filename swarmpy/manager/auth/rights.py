"""Holds calls of accounts to their rights. They are looked up anew for each call, and for each
batch of a watch: what is taken away is gone at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any

from swarmpy.core.auth.audit import ADMINISTRATOR, printable
from swarmpy.core.auth.rbac import READ, USER, Rights, grants_to, needed_to_impersonate
from swarmpy.core.auth.resources import RESOURCES
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.manager.auth.admission import ACTOR, CALLER, AccountCall
from swarmpy.manager.auth.rbac import about, namespace_of, needs_of, resource_in
from swarmpy.manager.context import Seat
from swarmpy.manager.server import Method, Send, prepended
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import WatchBatch, WatchChange
from swarmpy.pb.objects_pb2 import Account, Node, NodeDescription, NodeStatus
from swarmpy.rpc.call_metadata import Impersonation
from swarmpy.store.tables import BY_FIELD
from swarmpy.store.view import View

CONTENT = {
    "services": ("spec.task", "previous_spec"),
    "tasks": ("spec", "environment"),
    "revisions": ("spec",),
    "cron_jobs": ("spec.job",),
}
"""Table -> fields that say what containers are given: for who may read workloads."""


def rights_of(view: View, account: Account) -> Rights:
    """Return what the swarm says now that an account may do."""
    return rights_of_user(view, user_of(view, account))


def user_of(view: View, account: Account) -> str:
    """Return the Kubernetes user name of an account."""
    namespace = namespace_of(view, account)
    return f"{USER}{namespace}:{account.spec.name.removeprefix(f'{namespace}_')}"


def rights_of_user(view: View, user: str, groups: Sequence[str] = ()) -> Rights:
    """Return the rights of a user name, which needs no account: bindings may name any user."""
    bindings = [
        (namespace_of(view, row) if row.stack_id else "", row.spec) for row in view.role_bindings
    ]
    roles = {row.spec.name: row.spec.rules for row in view.roles}
    return Rights(user, tuple(grants_to(user, bindings, roles, groups)))


@dataclass(frozen=True, slots=True)
class Subject:
    """A caller whose rights are limited: an account, or a caller that impersonates a user."""

    account_id: str
    """Empty for an administrator."""
    impersonated: Impersonation | None = None

    def rights(self, view: View) -> Rights:
        """Return the rights that apply to the call.

        Raises:
            PermissionDenied: the account was deleted, or may not impersonate that user.
        """
        if self.impersonated is None:
            return rights_of(view, _present(view, self.account_id))
        if self.account_id:
            own = rights_of(view, _present(view, self.account_id))
            own.require(needed_to_impersonate(*self.impersonated))
        return rights_of_user(view, *self.impersonated)

    def actor(self, view: View) -> str:
        """Return the name under which histories record the caller's changes."""
        own = user_of(view, _present(view, self.account_id)) if self.account_id else ADMINISTRATOR
        return own if self.impersonated is None else f"{own} as {printable(self.impersonated.user)}"


def find_account(view: View, reference: str) -> Account:
    """Return the account of this id, prefix of an id, name, or name of a user. Raises NotFound."""
    stored_name = reference.removeprefix(USER).replace(":", "_", 1)
    try:
        return view.accounts.resolve(stored_name)
    except NotFound as error:
        raise NotFound(
            f"there is no account {reference}", remedy="swarmpy get serviceaccounts -A"
        ) from error


async def let_in(
    seat: Seat, subject: Subject, method: Method, request: Any, send: Send
) -> tuple[Any, Send]:
    """Return the request and the way back of a call that an account may make.

    From then on, every write of the calling task is authorized for that account.

    Raises:
        PermissionDenied: it may not, or is not there any more.
    """
    view = await seat.read()
    if method.streams_request:
        first = await anext(aiter(request), b"")
        request, asked = prepended(first, request), method.request.FromString(first)
    else:
        asked = method.request.FromString(request)

    def authorize(view: View) -> Rights:
        rights = subject.rights(view)
        rights.require(needs_of(view, method.name, asked))
        return rights

    authorize(view)
    CALLER.set(AccountCall(asked, authorize))
    ACTOR.set(subject.actor(view))
    if method.name != "Watch":
        return request, send

    async def send_readable(batch: WatchBatch) -> None:
        view = seat.store.view
        await send(readable(view, subject.rights(view), batch))

    return request, send_readable


def _present(view: View, account_id: str) -> Account:
    """Return the account of a certificate. Raises PermissionDenied when it was removed."""
    account = view.accounts.find(account_id)
    if account is None:
        raise PermissionDenied(
            "the account of this certificate is not there any more",
            remedy="ask for another: swarmpy kubectl create token NAME",
        )
    return account


def readable(view: View, rights: Rights, batch: WatchBatch) -> WatchBatch:
    """Return what an account may see of a batch: rows of which it may read what they are made into,
    and of others that belong to these what says who they are.
    """

    @cache
    def sees(table: str, namespace: str, *, whole: bool) -> bool:
        return any(
            rights.allow(AccessQuestion(verb=verb, resource=name, namespace=namespace))
            for name, resource in RESOURCES.items()
            if table in resource.tables and (resource.is_workload or not whole)
            for verb in READ
        )

    seen = WatchBatch(index=batch.index, resync=batch.resync)
    for change in batch.changes:
        field = change.WhichOneof("row")
        if field is None or field == "removed":
            seen.changes.append(change)  # an id says nothing to who never saw its row
            continue
        table, row = BY_FIELD[field].name, getattr(change, field)
        namespace = namespace_of(view, row)
        if table == "stacks":
            if any(grant.namespace in {"", namespace} for grant in rights.grants):
                seen.changes.append(change)
        elif table == "nodes":
            is_whole = rights.allow(AccessQuestion(verb="list", resource="nodes"))
            seen.changes.append(change if is_whole else WatchChange(node=_address(row)))
        elif sees(table, namespace, whole=table in CONTENT) or _is_named(view, rights, table, row):
            seen.changes.append(change)
        elif sees(table, namespace, whole=False):
            for path in CONTENT[table]:
                _clear(row, path)
            seen.changes.append(change)
    return seen


def _is_named(view: View, rights: Rights, table: str, row: Any) -> bool:
    """Say whether a rule allows to read this very object."""
    resource = resource_in(table, row)
    return resource is not None and rights.allow(about(view, "get", resource, row))


def _address(node: Node) -> Node:
    """Return what a pod says of its node."""
    return Node(
        id=node.id,
        description=NodeDescription(hostname=node.description.hostname),
        status=NodeStatus(state=node.status.state, address=node.status.address),
    )


def _clear(message: Any, path: str) -> None:
    *outer, last = path.split(".")
    for name in outer:
        message = getattr(message, name)
    message.ClearField(last)
