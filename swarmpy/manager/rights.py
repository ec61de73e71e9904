"""Holds calls of accounts to their rights. They are looked up anew for each call, and for each
batch of a watch: what is taken away is gone at once.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from functools import cache
from typing import Any

from swarmpy.core.access import READ, USER, Grant, allows, grants_to, rule_for, told
from swarmpy.core.resources import RESOURCES
from swarmpy.errors import NotFound, PermissionDenied
from swarmpy.manager.authorization.admission import CALLER, AccountCall
from swarmpy.manager.needs import about, namespace_of, needs_of, resource_in
from swarmpy.manager.seat import Seat
from swarmpy.manager.serving import Method, Send
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import CheckAccessRequest, WatchBatch, WatchChange
from swarmpy.pb.objects_pb2 import Account, Node, NodeDescription, NodeStatus
from swarmpy.store.tables import BY_FIELD
from swarmpy.store.view import View

CONTENT = {
    "services": ("spec.task", "previous_spec"),
    "tasks": ("spec", "environment"),
    "revisions": ("spec",),
    "cron_jobs": ("spec.job",),
}
"""Table -> fields that say what containers are given: for who may read workloads."""


@dataclass(frozen=True, slots=True)
class Rights:
    user: str
    """As Kubernetes calls him: "system:serviceaccount:shop:viewer"."""
    grants: tuple[Grant, ...]

    def allow(self, question: AccessQuestion) -> bool:
        return allows(self.grants, question)

    def require(self, questions: Iterable[AccessQuestion]) -> None:
        """Raise PermissionDenied, which names the rule that is missing, unless all is allowed."""
        for question in questions:
            if not self.allow(question):
                raise PermissionDenied(
                    f"{self.user} may not {told(question)}",
                    remedy=f"bind a role to it that has the rule {rule_for(question)}",
                )


def rights_of(view: View, account: Account) -> Rights:
    """Return what the swarm says now that an account may do."""
    namespace = namespace_of(view, account)
    user = f"{USER}{namespace}:{account.spec.name.removeprefix(f'{namespace}_')}"
    bindings = [
        (namespace_of(view, row) if row.stack_id else "", row.spec) for row in view.role_bindings
    ]
    roles = {row.spec.name: row.spec.rules for row in view.roles}
    return Rights(user, tuple(grants_to(user, bindings, roles)))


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
    seat: Seat, account_id: str, method: Method, request: Any, send: Send
) -> tuple[Any, Send]:
    """Return the request and the way back of a call that an account may make.

    From then on, every write of the calling task is authorized for that account.

    Raises:
        PermissionDenied: it may not, or is not there any more.
    """
    view = await seat.read()
    if method.streams_request:
        first = await anext(aiter(request), b"")
        request, asked = _after(first, request), method.request.FromString(first)
    else:
        asked = method.request.FromString(request)

    def authorize(view: View) -> Rights:
        rights = rights_of(view, _present(view, account_id))
        rights.require(needs_of(view, method.name, asked))
        return rights

    authorize(view)
    CALLER.set(AccountCall(asked, authorize))
    if isinstance(asked, CheckAccessRequest):
        asked.account = account_id  # it learns of nobody else's rights
        request = asked.SerializeToString()
    if method.name != "Watch":
        return request, send

    async def send_readable(batch: WatchBatch) -> None:
        view = seat.store.view
        await send(readable(view, _present(view, account_id), batch))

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


async def _after(first: bytes, rest: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    yield first
    async for one in rest:
        yield one


def readable(view: View, account: Account, batch: WatchBatch) -> WatchBatch:
    """Return what an account may see of a batch: rows of which it may read what they are made into,
    and of others that belong to these what says who they are.
    """
    rights = rights_of(view, account)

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
