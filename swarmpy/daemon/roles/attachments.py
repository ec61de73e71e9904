"""Creates the attachments of this node's standalone containers, and removes unused ones.

An attachment lasts while a container, running or not, has its address. The engine is polled for
that, because a container can be removed without the Docker API of this node.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import structlog

from swarmpy.core.network.attachments import connected_container, is_attachment
from swarmpy.core.network.overlay import gateway_of
from swarmpy.errors import NotLeader, SwarmPyError, TaskRefused, TimedOut, Unavailable
from swarmpy.interfaces import Clock, Transport
from swarmpy.pb.dispatcher_pb2 import (
    AttachNetworkRequest,
    AttachNetworkResponse,
    DetachNetworkRequest,
)
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_REMOVE, TASK_STATE_RUNNING
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.standalone import (
    configure_connected,
    remove_name_server,
    static_addresses,
)

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

POLL_S = 1.0
RETRY_S = 0.05
CALL_TIMEOUT_S = 10.0
"""For one request to the managers, including retries."""
START_TIMEOUT_S = 30.0


class NodeAttachments:
    def __init__(
        self,
        engine: Engine,
        tasks: Callable[[Callable[[TaskSpec], bool]], list[Task]],
        networks: Callable[[], Sequence[Network]],
        managers: Callable[[], Sequence[str]],
        transport: Transport,
        clock: Clock,
    ) -> None:
        """`tasks` returns the local tasks whose spec matches, and `networks` their networks."""
        self._engine = engine
        self._tasks = tasks
        self._networks = networks
        self._managers = managers
        self._transport = transport
        self._clock = clock
        self._pending: set[str] = set()
        """The names of the attachments whose containers are about to get their address."""
        self._errors: dict[str, str] = {}

    async def attach(self, request: AttachNetworkRequest) -> AttachNetworkResponse:
        """Return once the network exists on this node. Call `settle` afterwards, in any case.

        Raises:
            NotFound: the swarm has no such network.
            SwarmPyError: the managers refuse, or the node cannot create the network.
        """
        self._pending.add(request.name)
        response: AttachNetworkResponse = await self._call(lambda s: s.AttachNetwork, request)
        try:
            await self._wait_until_running(request.name, response.network.spec.name)
        except SwarmPyError:
            with contextlib.suppress(SwarmPyError):
                await self._detach(request.name)
            raise
        return response

    def settle(self, names: Sequence[str]) -> None:
        """Allow these attachments to be removed if no container has their address."""
        self._pending.difference_update(names)

    async def run(self, task_added: asyncio.Event) -> None:
        """Reconcile periodically while the node has attachments, until cancelled."""
        while True:
            while not self._tasks(is_attachment):
                await task_added.wait()
            await self._clock.sleep(POLL_S)
            await self.reconcile()

    async def reconcile(self) -> None:
        """Remove unused attachments and configure the containers of the others. Logs errors."""
        current = {
            task.service_name: task
            for task in self._tasks(is_attachment)
            if task.desired_state != TASK_STATE_REMOVE and task.addresses
            if task.service_name not in self._pending
        }
        used: dict[str, set[str]] = {}
        errors = {}
        for name, task in current.items():
            try:
                await self._reconcile(task, used)
            except SwarmPyError as error:
                errors[name] = error.message
                if self._errors.get(name) != error.message:
                    log.warning("attachment_not_updated", attachment=name, error=error.message)
        self._errors = errors

    async def _reconcile(self, task: Task, used: dict[str, set[str]]) -> None:
        """`used` caches the addresses of the containers on each network."""
        network_id, interface = task.addresses[0].network_id, task.addresses[0].address
        network = next((one for one in self._networks() if one.id == network_id), None)
        if network is None:
            return  # its assignment has not arrived yet
        address = interface.partition("/")[0]
        container_id, gateway = connected_container(task.spec), gateway_of(network)
        call = self._engine.call
        if network_id not in used:
            listing = partial(static_addresses, network_id=network_id)
            used[network_id] = await call("list containers", listing)
        if address not in used[network_id]:
            await self._detach(task.service_name)
            if container_id:
                await call(
                    "remove a DNS server", lambda c: remove_name_server(c, container_id, gateway)
                )
        elif container_id:
            await call(
                "configure a connected container",
                lambda c: configure_connected(c, container_id, network_id, address, gateway),
            )

    async def _wait_until_running(self, name: str, network: str) -> None:
        deadline = self._clock.monotonic() + START_TIMEOUT_S
        while self._clock.monotonic() < deadline:
            for task in self._tasks(is_attachment):
                if task.service_name == name and task.status.state > TASK_STATE_RUNNING:
                    raise TaskRefused(f"cannot attach to network {network}: {task.status.error}")
                if task.service_name == name and task.status.state == TASK_STATE_RUNNING:
                    return
            await self._clock.sleep(RETRY_S)
        raise TimedOut(
            f"network {network} was not set up on this node within {START_TIMEOUT_S:g} s",
            remedy="check that the node accepts tasks: swarmpy node ls",
        )

    async def _detach(self, name: str) -> None:
        await self._call(lambda s: s.DetachNetwork, DetachNetworkRequest(name=name))

    async def _call(self, method: Callable[[DispatcherAsyncStub], Any], request: object) -> Any:
        """Make an idempotent call to the leader."""
        failure: SwarmPyError = Unavailable("no manager responds", remedy="swarmpy doctor")
        addresses: list[str] = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CALL_TIMEOUT_S):
                while addresses := addresses or list(self._managers()):
                    channel = self._transport.channel(addresses.pop(0))
                    try:
                        with convert_grpc_errors():
                            return await method(DispatcherStub(channel))(request)
                    except Unavailable as error:
                        failure = error
                        if isinstance(error, NotLeader) and error.leader:
                            addresses.insert(0, error.leader)
                    finally:
                        await channel.close(None)
                    await self._clock.sleep(RETRY_S)
        raise failure
