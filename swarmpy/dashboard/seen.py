"""Finds out who has changed an object since a user saw it.

An offer has the parameter `seen`, which maps "KIND/NAME" to the version on the page. A plan names
each later change as a risk, and returns the current versions. The action runs only on those.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import Any, NamedTuple

from swarmpy.client.api.stack_variables import list_variables
from swarmpy.client.client import Client
from swarmpy.core.model.file_versions import family_of, newest_of, version_number
from swarmpy.core.release.history import is_release, stack_fingerprint
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.dashboard.permissions import Permissions
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_SUCCEEDED, AuditQuery
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_AUTOMATIC,
    Config,
    Revision,
    Secret,
    Service,
    Stack,
    StackRevision,
)
from swarmpy.pb.stack_variables_pb2 import ListStackVariablesResponse
from swarmpy.pb.users_pb2 import User

type Seen = Mapping[str, str]

OBJECTS_MAX = 4
REVISIONS_MAX = 5
"""How many revisions a description lists."""


class Change(NamedTuple):
    version: str
    """The current one."""
    text: str
    """Who has changed what."""


def seen_stack(stack: Stack) -> Seen:
    return {f"stack/{stack.name}": _stack_version(stack)}


def seen_service(service: Service) -> Seen:
    return {f"service/{service.id}": _service_version(service)}


def seen_file(kind: str, newest: Config | Secret) -> Seen:
    return {f"{kind}/{family_of(newest)}": newest.id}


def seen_variables(stack: str, listed: ListStackVariablesResponse) -> Seen:
    return {f"variables/{stack}": str(listed.version)}


def seen_member(user: User) -> Seen:
    return {f"member/{user.account_id}": ", ".join(user.roles)}


async def changes_since(client: Client, seen: Seen) -> dict[str, Change]:
    """Return the changes by the keys of `seen`. Raises NotFound if an object has been removed."""
    if len(seen) > OBJECTS_MAX:
        raise InvalidInput(f"invalid parameter 'seen': expected at most {OBJECTS_MAX} objects")
    changes = {}
    for key, version in seen.items():
        kind, _, name = key.partition("/")
        if kind not in _FINDERS or not name:
            raise InvalidInput(f"invalid parameter 'seen': unknown object {key!r}")
        if change := await _FINDERS[kind](client, name, version):
            changes[key] = change
    return changes


async def _find_stack(client: Client, name: str) -> Stack:
    """Unlike `Client.stack`, this needs no right to the stack's tasks. Raises NotFound."""
    for summary in await client.stacks():
        if summary.stack.name == name:
            return summary.stack
    raise NotFound(f"stack {name!r} does not exist, or you may not read it")


def _stack_version(stack: Stack) -> str:
    return f"{stack.id}:{stack.last_revision}"


async def _stack_change(client: Client, name: str, seen: str) -> Change | None:
    stack = await _find_stack(client, name)
    version = _stack_version(stack)
    if version == seen:
        return None
    stack_id, _, number = seen.partition(":")
    if stack_id != stack.id:
        return Change(version, f"stack {name} was removed and created again")
    revisions = await _stack_revisions(client, name)
    texts = [
        _describe_stack_revision(before, row)
        for before, row in pairwise([StackRevision(), *revisions])
        if row.number > _number(number)
    ]
    return Change(version, _listed(texts) or f"stack {name} has changed")


async def _stack_revisions(client: Client, name: str) -> Sequence[StackRevision]:
    with suppress(PermissionDenied):
        return await client.stack_revisions(name, with_records=True)
    return ()


def _describe_stack_revision(before: StackRevision, row: StackRevision) -> str:
    author = "SwarmPy" if row.kind == REVISION_KIND_AUTOMATIC else _person(row.deployed_by)
    if not is_release(row):
        return f"{author} {row.reason} (revision {row.number})"
    old, new = workloads_of(before.spec), workloads_of(row.spec)
    names = sorted(name for name in {*old, *new} if old.get(name) != new.get(name))
    text = f"{author} deployed revision {row.number} of {row.spec.name}"
    if names:
        text += f", which changed {', '.join(names)}"
    return f"{text} ({row.reason})" if row.reason else text


def _service_version(service: Service) -> str:
    return f"{service.revision}:{stack_fingerprint([service], [], 0)}"


async def _service_change(client: Client, service_id: str, seen: str) -> Change | None:
    # The page has needed only the right to list services.
    service = next((x for x in (await client.services()).services if x.id == service_id), None)
    if service is None:
        raise NotFound("this service has been removed")
    version, name = _service_version(service), service.spec.name
    if version == seen:
        return None
    number = _number(seen.partition(":")[0])
    later = (row for row in await _service_revisions(client, service_id) if row.number > number)
    if texts := [describe_service_revision(name, row) for row in later]:
        return Change(version, _listed(texts))
    # A scale, a stop and a start add a revision only to the stack.
    revisions = await _revisions_of_owner(client, service.stack_id)
    for before, row in reversed(list(pairwise(revisions))):
        if _state_in(before, name) != _state_in(row, name):
            return Change(version, _describe_stack_revision(before, row))
    return Change(version, f"someone scaled, stopped or started {name}")


async def _service_revisions(client: Client, service_id: str) -> Sequence[Revision]:
    with suppress(PermissionDenied):
        return await client.revisions(service_id)
    return ()


def describe_service_revision(name: str, row: Revision) -> str:
    text = f"{_person(row.deployed_by)} changed {name}"
    return f"{text} ({row.reason})" if row.reason else text


async def _revisions_of_owner(client: Client, stack_id: str) -> Sequence[StackRevision]:
    for summary in await client.stacks():
        if summary.stack.id == stack_id:
            return await _stack_revisions(client, summary.stack.name)
    return ()


def _state_in(revision: StackRevision, service: str) -> object:
    return workloads_of(revision.spec).get(service), service in revision.stopped_names


async def _file_change(kind: str, client: Client, family: str, seen: str) -> Change | None:
    rows: Sequence[Any] = await (client.secrets if kind == "secret" else client.configs)()
    newest = newest_of(row for row in rows if family_of(row) == family)
    if newest is None:
        raise NotFound(f"{kind} {family!r} has been removed")
    if newest.id == seen:
        return None
    revisions = await _revisions_of_owner(client, newest.stack_id)
    authors = (x.deployed_by for x in revisions if newest.id in (*x.config_ids, *x.secret_ids))
    author = next(authors, "") or await _audited_author(client, f"{kind}/{family}")
    text = f"{_person(author)} saved version {version_number(newest)} of {kind} {family}"
    return Change(newest.id, text)


async def _variables_change(client: Client, stack: str, seen: str) -> Change | None:
    version = str((await list_variables(client, stack)).version)
    if version == seen:
        return None
    author = await _audited_author(client, f"stack/{stack}")
    return Change(version, f"{_person(author)} changed the stored variables of {stack}")


async def _member_change(client: Client, account_id: str, seen: str) -> Change | None:
    user = next((one for one in await client.users() if one.account_id == account_id), None)
    if user is None:
        raise NotFound("this member has been removed")
    roles = ", ".join(user.roles)
    if roles == seen:
        return None
    author = await _audited_author(client, f"user/{user.namespace}_{user.name}")
    return Change(roles, f"{_person(author)} gave {user.name} the role {roles or 'none'}")


async def _audited_author(client: Client, subject: str) -> str:
    """Return who has last written an object that has no revisions, or "" if that is unknown."""
    if not await Permissions(client).is_admin():
        return ""
    query = AuditQuery(object=subject, outcome=AUDIT_OUTCOME_SUCCEEDED)
    for entry in reversed((await client.audit_entries(query)).entries):
        is_write = entry.verb in {"create", "update", "apply", "add"} and not entry.dry_run
        if is_write and subject in entry.objects:
            return entry.user
    return ""


def _person(user: str) -> str:
    return user.removeprefix("system:serviceaccount:") or "someone"


def _number(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise InvalidInput("invalid parameter 'seen': expected the version of an offer") from None


def _listed(texts: Iterable[str]) -> str:
    listed = list(texts)
    text = "; ".join(listed[-REVISIONS_MAX:])
    if len(listed) > REVISIONS_MAX:
        text += f", after {len(listed) - REVISIONS_MAX} earlier changes"
    return text


_FINDERS: Mapping[str, Callable[[Client, str, str], Awaitable[Change | None]]] = {
    "stack": _stack_change,
    "service": _service_change,
    "config": partial(_file_change, "config"),
    "secret": partial(_file_change, "secret"),
    "variables": _variables_change,
    "member": _member_change,
}
