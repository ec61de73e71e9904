"""The SDK's front door: every call of the control API, as Python."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from swarmpy.client.accounts import AccountCalls
from swarmpy.client.address import LocalSocket, resolve
from swarmpy.client.cluster import ClusterCalls
from swarmpy.client.connection import Connection
from swarmpy.client.cron_jobs import CronJobCalls
from swarmpy.client.dependencies import DependencyCalls
from swarmpy.client.dialing import dial_local
from swarmpy.client.images import ImageCalls
from swarmpy.client.load_balancers import LoadBalancerCalls
from swarmpy.client.nodes import NodeCalls
from swarmpy.client.objects import ObjectCalls
from swarmpy.client.registries import RegistryCalls
from swarmpy.client.routes import RouteCalls
from swarmpy.client.tasks import TaskCalls
from swarmpy.client.volumes import VolumeCalls
from swarmpy.client.wait import WaitCalls
from swarmpy.errors import InvalidInput
from swarmpy.rpc.grpc_channel import channel_to

if TYPE_CHECKING:
    from swarmpy.security.node_identity import NodeIdentity


class Client(
    AccountCalls,
    ClusterCalls,
    NodeCalls,
    CronJobCalls,
    TaskCalls,
    DependencyCalls,
    RegistryCalls,
    LoadBalancerCalls,
    RouteCalls,
    VolumeCalls,
    ObjectCalls,
    WaitCalls,
    ImageCalls,
):
    """One swarm, from anywhere. Every error is a class of swarmpy/errors.py.

    async with await Client.connect() as client:
        for node in (await client.nodes()).nodes:
            print(node.description.hostname)
    """

    @classmethod
    async def connect(
        cls, address: str | None = None, *, identity: NodeIdentity | Path | None = None
    ) -> Self:
        """Return a client that is connected.

        `address` is `unix:///path` or `host:port[,host:port...]`; None asks SWARMPY_HOST, and
        without it this machine's daemon. Managers elsewhere want an `identity`, or a file or a
        directory that holds one; None asks SWARMPY_IDENTITY.

        Raises:
            InvalidInput: the address or the identity cannot be used.
            DaemonUnreachable: nobody answers there.
            PermissionDenied: this user may not open the socket.
        """
        where = resolve(address)
        if isinstance(where, LocalSocket):
            connection = Connection([where.target], dial_local)
        else:
            shown = await asyncio.to_thread(_identity, identity)
            connection = Connection(where.targets, lambda address: channel_to(address, shown))
        await connection.open()
        if not isinstance(where, LocalSocket):
            await connection.discover()
        return cls(connection)

    async def close(self) -> None:
        """End every call under way and the connection. May be called twice."""
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        exc_type: type[BaseException] | None,
        exc: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self.close()


def _identity(given: NodeIdentity | Path | None) -> NodeIdentity:
    if given is not None and not isinstance(given, Path):
        return given
    from swarmpy.client.identity import read_identity  # noqa: PLC0415  this machine's daemon wants none

    return read_identity(given or _identity_path())


def _identity_path() -> Path:
    path = os.environ.get("SWARMPY_IDENTITY", "")
    if not path:
        raise InvalidInput(
            "managers on other machines want a certificate, and none was given",
            remedy="set SWARMPY_IDENTITY to a file that holds one, "
            "or use the daemon of this machine",
        )
    return Path(path)
