"""The async SDK client, with a method for every RPC of the control API."""

import asyncio
import os
import time
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from swarmpy.client.api.accounts import AccountCalls
from swarmpy.client.api.cluster import ClusterCalls
from swarmpy.client.api.docker_semantics import DockerSemanticsCalls
from swarmpy.client.api.load_balancers import LoadBalancerCalls
from swarmpy.client.api.nodes import NodeCalls
from swarmpy.client.api.notifications import NotificationCalls
from swarmpy.client.api.objects import ObjectCalls
from swarmpy.client.api.registries import RegistryCalls
from swarmpy.client.api.routes import RouteCalls
from swarmpy.client.api.storage import StorageCalls
from swarmpy.client.api.tasks import TaskCalls
from swarmpy.client.data.backups import BackupCalls
from swarmpy.client.data.stack_restores import StackRestoreCalls
from swarmpy.client.data.volume_archives import VolumeArchiveCalls
from swarmpy.client.data.volume_moves import VolumeMoveCalls
from swarmpy.client.data.volume_restores import VolumeRestoreCalls
from swarmpy.client.data.volumes import VolumeCalls
from swarmpy.client.deploy.stack_commands import StackCommandCalls
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.connection import Connection
from swarmpy.client.transport.dialing import dial_local
from swarmpy.client.transport.targets import LocalSocket, Managers, SshManagers, resolve
from swarmpy.core.auth.credentials import INVITATION_PREFIX
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.rpc.grpc_channel import channel_to

if TYPE_CHECKING:
    from swarmpy.client.transport.contexts import Context
    from swarmpy.security.node_identity import NodeIdentity


class Client(
    AccountCalls,
    ClusterCalls,
    NodeCalls,
    TaskCalls,
    RegistryCalls,
    LoadBalancerCalls,
    RouteCalls,
    StackRestoreCalls,
    VolumeRestoreCalls,
    VolumeMoveCalls,
    VolumeArchiveCalls,
    BackupCalls,
    NotificationCalls,
    VolumeCalls,
    StorageCalls,
    ObjectCalls,
    StackCommandCalls,
    DockerSemanticsCalls,
):
    """Async client for a local or remote swarm. All errors are from `swarmpy.errors`.

    async with await Client.connect() as client:
        for node in (await client.nodes()).nodes:
            print(node.description.hostname)
    """

    @classmethod
    async def connect(
        cls,
        address: str | None = None,
        *,
        identity: NodeIdentity | Path | None = None,
        context: str | None = None,
    ) -> Self:
        """Connect to a swarm and return the client.

        `address` is `unix:///path`, `ssh://[user@]host[:port]` or `host:port[,host:port...]`.
        `context` names a stored context instead. Without either, the client uses SWARMPY_HOST,
        SWARMPY_CONTEXT, the current context or the local daemon, in this order.

        Managers at `host:port` require an `identity`, or a file or directory that contains one; it
        defaults to SWARMPY_IDENTITY.

        Raises:
            InvalidInput: the address or the identity is invalid.
            NotFound: the context does not exist.
            DaemonUnreachable: no daemon responds at the address, or ssh cannot log in.
            PermissionDenied: this user may not open the socket.
        """
        if address is not None and context:
            raise InvalidInput("both an address and a context were given", remedy="give only one")
        selected = selected_context(context) if address is None else None
        target = selected.target if selected else resolve(address)
        if selected and selected.identity and (context or not os.environ.get("SWARMPY_IDENTITY")):
            identity = identity or Path(selected.identity)
        connection = await _connection_to(target, identity, selected)
        if selected:
            connection.context_name = selected.name
        try:
            await connection.open()
            if selected and not isinstance(target, LocalSocket):
                await selected.learn(connection)
            elif isinstance(target, Managers) and not _is_invitation(identity):
                await connection.discover()
        except BaseException:
            await connection.close()
            raise
        return cls(connection)

    async def close(self) -> None:
        """Cancel all calls in flight and close the connection. Idempotent."""
        await self.connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()


async def _connection_to(
    target: LocalSocket | Managers | SshManagers,
    identity: NodeIdentity | Path | None,
    context: Context | None,
) -> Connection:
    if isinstance(target, LocalSocket):
        return Connection([target.target], dial_local)
    if isinstance(target, SshManagers):
        from swarmpy.client.transport.ssh import SshConnection  # noqa: PLC0415  only needed for remote use

        return SshConnection(target.targets, context)
    credentials = await asyncio.to_thread(_identity, identity)
    if context and context.sign_in and identity == Path(context.identity):
        _require_unexpired(context, credentials)
    return Connection(target.targets, lambda address: channel_to(address, credentials))


def _is_invitation(identity: NodeIdentity | Path | None) -> bool:
    """An invitation may not list nodes, and trying it would leave a denial in the audit log."""
    return getattr(identity, "node_id", "").startswith(INVITATION_PREFIX)


def _require_unexpired(context: Context, identity: NodeIdentity) -> None:
    """TLS would fail without giving the reason."""
    if identity.expires_at_s <= time.time():  # noqa: TID251  TLS uses the same clock
        raise PermissionDenied(
            f"the login of context {context.name} has expired",
            remedy=f"swarmpy --context {context.name} login",
        )


def _identity(given: NodeIdentity | Path | None) -> NodeIdentity:
    if given is not None and not isinstance(given, Path):
        return given
    from swarmpy.client.transport.identity import read_identity  # noqa: PLC0415  only needed for remote use

    return read_identity(given or _identity_path())


def _identity_path() -> Path:
    path = os.environ.get("SWARMPY_IDENTITY", "")
    if not path:
        raise InvalidInput(
            "remote managers require a client certificate, but none was given",
            remedy="set SWARMPY_IDENTITY to an identity file, or use the local daemon",
        )
    return Path(path)
