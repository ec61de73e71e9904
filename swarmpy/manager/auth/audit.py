"""Records audited calls on the manager that a client connects to.

That manager knows the client's address and certificate, so it records a call even when the leader
executes it. The leader records a forwarded call only if the follower is too old to do so.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final
from urllib.parse import unquote

from google.protobuf.message import DecodeError

from swarmpy.core.auth import audit
from swarmpy.core.model.events import node_display_name, task_name
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.manager.auth.credential_check import certificate_of
from swarmpy.manager.auth.rbac import user_of
from swarmpy.manager.auth.service_accounts import account_with_id
from swarmpy.manager.auth.users import invited_account
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.forwarding import AUDITED, FOR_ACCOUNT
from swarmpy.manager.server import Behaviour, Context, Method, prepended
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_STARTED, AuditEntry
from swarmpy.pb.control_pb2 import WatchRequest
from swarmpy.rpc.call_metadata import (
    DASHBOARD_SOURCE,
    DOCKER_SOURCE,
    KUBERNETES_SOURCE,
    impersonation_in,
)
from swarmpy.rpc.peer import Peer
from swarmpy.store.view import View

GROUPS_MAX: Final = 16
SOURCE_KEYS: Final = {
    "kubernetes": KUBERNETES_SOURCE,
    "docker": DOCKER_SOURCE,
    "dashboard": DASHBOARD_SOURCE,
}
NAMED_TABLES: Final = (
    "services", "cron_jobs", "configs", "secrets", "volumes", "networks", "load_balancers",
    "accounts",
)  # fmt: skip


def audited(
    ctx: ManagerContext, method: Method, behaviour: Behaviour, peer_of: Callable[[Context], Peer]
) -> Behaviour:
    """Wrap a control API method so that it records mutations, secret reads and denials."""
    if ctx.audit is None:
        return behaviour
    is_always = audit.is_always_audited(method.name)

    async def recording(request: Any, context: Context) -> Any:
        call = _Call(ctx, method, context, peer_of(context))
        if call.is_recorded_elsewhere:
            return await behaviour(request, context)
        if method.streams_request:
            first = await anext(aiter(request), b"")
            call.describe(first)
            call.record_start()
            request = prepended(first, request)
        elif is_always:
            call.describe(request)  # now, while an object that it removes still has a name
        elif method.request is WatchRequest and audit.reads_secrets(call.parse(request)):
            call.describe(request)
            call.record_start()
        try:
            response = await behaviour(request, context)
        except BaseException as error:
            if is_always or isinstance(error, PermissionDenied):
                call.describe(request)
                call.record_end(error)
            raise
        if is_always:
            call.record_end(None)
        return response

    return recording


@contextmanager
def denials_recorded(
    ctx: ManagerContext, method: Method, context: Context, peer: Peer
) -> Iterator[None]:
    """Record an audit entry if the block denies a call to a node-facing service."""
    try:
        yield
    except PermissionDenied as error:
        call = _Call(ctx, method, context, peer)
        call.describe(b"")
        call.record_end(error)
        raise


class _Call:
    """Builds the audit entries of one call."""

    def __init__(self, ctx: ManagerContext, method: Method, context: Context, peer: Peer) -> None:
        self._ctx = ctx
        self._method = method
        self._context = context
        self._peer = peer
        self._metadata = dict(context.invocation_metadata() or ())
        self._entry: AuditEntry | None = None

    @property
    def is_recorded_elsewhere(self) -> bool:
        """Whether a manager of the quorum forwarded the call and records it itself."""
        is_member = self._peer.is_manager and self._peer.node_id in self._ctx.consensus.members()
        return is_member and AUDITED in self._metadata

    def parse(self, request: bytes) -> Any:
        try:
            return self._method.request.FromString(request)
        except DecodeError:
            return self._method.request()

    def describe(self, request: bytes) -> None:
        """Fill in the caller, verb and objects, unless that was already done."""
        if self._entry is not None:
            return
        view, self._entry = self._ctx.store.view, self._caller()
        audit.describe(
            self._entry, self._method.name, self.parse(request), lambda text: _name(view, text)
        )

    def record_start(self) -> None:
        assert self._entry is not None, "describe() comes first"
        self._entry.outcome = AUDIT_OUTCOME_STARTED
        self._ctx.record_audit(self._entry)

    def record_end(self, error: BaseException | None) -> None:
        assert self._entry is not None, "describe() comes first"
        audit.set_outcome(self._entry, error)
        self._ctx.record_audit(self._entry)

    def _caller(self) -> AuditEntry:
        peer, metadata, view = self._peer, self._metadata, self._ctx.store.view
        entry = AuditEntry(api="grpc", source="local" if peer.local else _address(self._context))
        for api, key in SOURCE_KEYS.items():
            if peer.local and key in metadata:
                entry.api, entry.source = api, audit.printable(str(metadata[key]))
        account_id = str(metadata.get(FOR_ACCOUNT, "")) if peer.is_manager else peer.account_id
        if account_id:
            account = account_with_id(view, account_id) or invited_account(view, account_id)
            deleted = f"deleted account {audit.printable(account_id)}"
            entry.user = deleted if account is None else user_of(view, account)
            credential = certificate_of(peer, metadata)
            entry.credential = audit.printable(credential.serial)
            if credential.task_id:
                entry.credential += audit.printable(f" task/{_name(view, credential.task_id)}")
        elif peer.is_manager:
            entry.user, entry.credential = audit.ADMINISTRATOR, peer.node_id
        else:
            entry.user = f"{audit.NODE_USER}{peer.node_id}"
        try:
            impersonated = impersonation_in(metadata)
        except InvalidInput:  # the call fails with this error
            impersonated = None
        if impersonated is not None:
            entry.impersonated_user = audit.printable(impersonated.user)
            entry.impersonated_groups.extend(map(audit.printable, impersonated.groups[:GROUPS_MAX]))
        return entry


def _address(context: Context) -> str:
    """Return the IP address of a gRPC peer: "ipv4:10.0.0.1:5000" or "ipv6:%5B::1%5D:5000"."""
    return unquote(str(context.peer()).partition(":")[2].rpartition(":")[0]).strip("[]")


def _name(view: View, reference: str) -> str:
    """Return the name of the object with this id, or the reference itself if it is not an id."""
    if (task := view.tasks.find(reference)) is not None:
        return task_name(task)
    if (node := view.nodes.find(reference)) is not None:
        return node_display_name(node)
    for table in NAMED_TABLES:
        if (row := view.table(table).find(reference)) is not None:
            return str(row.spec.name)
    return reference
