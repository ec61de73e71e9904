"""Makes control API calls inside the leader, with the current permissions of a source's owner."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from swarmpy.core.auth import audit
from swarmpy.core.auth.rbac import EVERYTHING, needed_to_deploy
from swarmpy.core.auth.users import excess
from swarmpy.errors import PermissionDenied
from swarmpy.manager.auth.admission import ACTOR, CALLER, RPC
from swarmpy.manager.auth.calls import authorize_call
from swarmpy.manager.auth.rbac import Subject
from swarmpy.manager.context import ManagerContext, WriteGuard
from swarmpy.manager.kubernetes.permissions import caller_rights
from swarmpy.manager.server import Method
from swarmpy.pb.audit_pb2 import AuditEntry
from swarmpy.pb.git_pb2 import GitOwner, GitSource
from swarmpy.rpc.call_metadata import Impersonation


def calling_user() -> GitOwner:
    """Return the user whose API call is being served."""
    if (call := CALLER.get()) is None:
        return GitOwner(name=ACTOR.get(), is_administrator=True)
    user, groups = call.impersonated or ("", ())
    return GitOwner(
        name=ACTOR.get(),
        account_id=call.account_id,
        impersonated_user=user,
        impersonated_groups=groups,
    )


class _Responded(Exception):
    """Ends a stream at its first response, which is its argument."""


class OwnerCalls:
    """Implements ControlCalls. Only an explicit `is_administrator` skips the authorization."""

    def __init__(self, ctx: ManagerContext, source: GitSource) -> None:
        self._ctx = ctx
        self._stack = source.name
        self._owner = owner = source.owner
        other = Impersonation(owner.impersonated_user, tuple(owner.impersonated_groups))
        self._subject = Subject(owner.account_id, other if other.user else None)

    def excluded_hosts(self) -> list[str] | None:
        """Return `managers` for GitBackend. Raises PermissionDenied if the owner may not deploy."""
        if self._owner.is_administrator:
            return None
        try:
            rights = self._subject.rights(self._ctx.store.view)
            rights.require(needed_to_deploy(self._stack))
        except PermissionDenied:
            raise PermissionDenied(
                f"{self._owner.name}, who set this up, may no longer deploy {self._stack}",
                remedy=f"take it over: swarmpy stack follow {self._stack} --take-over",
            ) from None
        return (
            None if rights.allows(EVERYTHING) else [x.status.address for x in self._ctx.managers()]
        )

    def exceeds_caller(self) -> bool:
        """Return whether the owner can deploy, and has a permission that the caller lacks."""
        view = self._ctx.store.view
        if (held := caller_rights(view)) is None or held.allows(EVERYTHING):
            return False
        try:
            is_unrestricted = self.excluded_hosts() is None
        except PermissionDenied:
            return False
        return is_unrestricted or any(excess(self._subject.rights(view).grants, held.grants))

    async def call(self, name: str, request: Any, *guard: WriteGuard) -> Any:
        with self._as_owner(name), self._audited(name, request):
            return await (await self._authorized(name, request)).handler(request, *guard)

    async def first_response(self, name: str, request: Any) -> Any:
        responses = []

        async def send(response: Any) -> None:
            responses.append(response)
            raise _Responded

        with self._as_owner(name), suppress(_Responded):
            await (await self._authorized(name, request)).handler(request, send)
        return responses[0]

    async def _authorized(self, name: str, request: Any) -> Method:
        method = self._ctx.control_methods[name]
        if self._owner.is_administrator:
            return method
        return (
            await authorize_call(self._ctx, self._subject, method, request.SerializeToString())
        )[0]

    @contextmanager
    def _as_owner(self, name: str) -> Iterator[None]:
        """The task may be serving another user's call, such as an approval."""
        caller, actor, rpc = CALLER.set(None), ACTOR.set(self._owner.name), RPC.set(name)
        try:
            yield
        finally:
            CALLER.reset(caller)
            ACTOR.reset(actor)
            RPC.reset(rpc)

    @contextmanager
    def _audited(self, name: str, request: Any) -> Iterator[None]:
        entry = AuditEntry(api="git", source=f"stack/{self._stack}", user=self._owner.name)
        is_write = audit.is_always_audited(name) and not getattr(request, "dry_run", False)
        failure = None
        try:
            yield
        except BaseException as error:
            failure = error
            raise
        finally:
            if is_write or isinstance(failure, PermissionDenied):
                audit.describe(entry, name, request, str)
                audit.set_outcome(entry, failure)
                self._ctx.record_audit(entry)
