"""Fakes of the fence and the lease port for one simulated host."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from swarmpy.core.network.reserved_ports import TRANSFER_PORT
from swarmpy.errors import Unavailable, WrongState
from swarmpy.interfaces import Clock
from swarmpy.interfaces.fence import GuardedContainer, RenewalHandler
from swarmpy.pb.leases_pb2 import LeaseRenewal
from swarmpy.rpc.address import split_address
from tests.support.fakes.network.memory_network import MemoryNetwork
from tests.support.fakes.runtime.runtime import FakeRuntime

POLL_S = 0.25


class FakeFence:
    """Implements `Fence`. Its timers belong to the host, so they run while the daemon does not."""

    def __init__(self, runtime: FakeRuntime, clock: Clock) -> None:
        self.failure = ""
        """Tests set it to make `guard` and `release` fail as when nft does: the watchdog's deadline
        has changed by then."""
        self.clock_rate = 1.0
        """Of the clock that measures the deadlines. A slow one makes the fence late."""
        self.kills = 0
        self._runtime = runtime
        self._clock = clock
        self._guarded: dict[str, GuardedContainer] = {}
        self._timers: dict[str, asyncio.TimerHandle] = {}

    def crash(self) -> None:
        """Simulate a power loss."""
        for key in list(self._guarded):
            self._forget(key)

    async def guarded(self) -> list[GuardedContainer]:
        return list(self._guarded.values())

    async def guard(self, container: GuardedContainer) -> None:
        self._forget(container.container_id)
        self._guarded[container.container_id] = container
        self._kill_after(container, (container.until_s - self._clock.monotonic()) / self.clock_rate)
        self._check_failure()

    async def release(self, container: GuardedContainer) -> None:
        self._forget(container.container_id)
        self._check_failure()

    async def is_running(self, container_id: str) -> bool:
        return container_id in self._runtime.running_containers()

    def _check_failure(self) -> None:
        if self.failure:
            raise WrongState(f"cannot fence a container: {self.failure}")

    def _kill_after(self, container: GuardedContainer, delay_s: float) -> None:
        def kill() -> None:
            if found := self._runtime.running_containers().get(container.container_id):
                self._runtime.kill(found.task_id, container=found.name)
                self.kills += 1
            self._kill_after(container, POLL_S)

        timer = asyncio.get_running_loop().call_later(max(0.0, delay_s), kill)
        self._timers[container.container_id] = timer

    def _forget(self, container_id: str) -> None:
        if self._guarded.pop(container_id, None) is not None:
            self._timers.pop(container_id).cancel()


class MemoryLeasePort:
    """Implements `LeasePort`. A message passes if the network would carry it at that moment."""

    def __init__(
        self, network: MemoryNetwork, host: str, port_of: Callable[[str], MemoryLeasePort | None]
    ) -> None:
        self.is_blocked = False
        """Tests set it to close the port, as a firewall would."""
        self._network = network
        self.node_id = self._host = host
        self._port_of = port_of
        self.handler: RenewalHandler | None = None

    @contextmanager
    def renewing(self, handler: RenewalHandler) -> Iterator[None]:
        self.handler = handler
        try:
            yield
        finally:
            self.handler = None

    async def renew(self, address: str, node_id: str, request: LeaseRenewal) -> LeaseRenewal:
        if (node_id, TRANSFER_PORT) != split_address(address or ":0"):
            raise Unavailable(f"node {node_id} is not at {address}")
        await self._travel(self._host, node_id)
        peer = self._port_of(node_id)
        if peer is None or peer.is_blocked or peer.handler is None:
            raise Unavailable(f"connection to {address} refused")
        response = peer.handler(self.node_id, request)
        await self._travel(node_id, self._host)
        return response

    async def _travel(self, source: str, target: str) -> None:
        await asyncio.sleep(self._network.delay_s(source, target))
        while not self._network.passes(source, target):
            await asyncio.sleep(POLL_S)
