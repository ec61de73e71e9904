"""The mesh router: a data plane that needs no kernel rules and no privileges."""

import asyncio
import concurrent.futures
import random
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import structlog

from swarmpy.core.network.routing import Listener, RoutingTable
from swarmpy.core.routes.reports.traffic import merge_traffic
from swarmpy.dataplane.mesh.listener_manager import ListenerManager
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.dataplane.mesh.socket_factory import SocketFactory
from swarmpy.dataplane.resolve import EndpointResolver
from swarmpy.interfaces import Clock
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.system.listening_sockets import ListeningSockets

log = structlog.get_logger()

DRAIN_S: Final = 30.0


class MeshRouter:
    """Implements `DataPlane` in its own thread, so traffic and controllers never block
    each other.
    """

    carries_virtual_addresses = False
    carries_virtual_ports = False
    keeps_clients = False
    policy_error = ""

    def __init__(
        self,
        listen_host: str,
        clock: Clock,
        rng: random.Random,
        *,
        drain_s: float = DRAIN_S,
        factory_for: Callable[[Listener], SocketFactory] | None = None,
        sockets: ListeningSockets | None = None,
    ) -> None:
        """Publish ports on `listen_host`: "0.0.0.0", "::" (which includes IPv4) or one address.

        `drain_s` is how long open connections may continue after `close`. `factory_for` returns the
        socket factory for a listener; the default uses `listen_host` and `sockets`.
        """
        self._unenforced: set[str] = set()
        """Ids of the network policies that are not enforced, because that requires kernel rules."""
        self._clock = clock
        self.drain_s = drain_s
        self._resolver = EndpointResolver()
        self._reactor = Reactor(clock)
        self._listeners = ListenerManager(
            self._reactor,
            listen_host,
            rng,
            factory_for or (lambda _: SocketFactory(listen_host, sockets)),
        )
        self._thread = threading.Thread(target=self._reactor.run, name="mesh", daemon=True)

    async def start(self) -> None:
        """Start the thread. Nothing is published until a table is installed."""
        self._thread.start()

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Return no results: this router does not tunnel client addresses to other nodes."""
        return {}

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Apply the table. Open connections continue, and new ones follow the table.

        Returns: (protocol, port) -> error, for each port that could not be opened.
        """
        guards = {guard.id for guard in table.guards}
        if guards - self._unenforced:
            log.error("policies_not_enforced", policies=sorted(guards), reason="requires nftables")
        self._unenforced = guards
        resolved = await self._resolver.resolve(table)
        return await self._run_in_reactor(lambda: self._listeners.install(resolved))

    async def draining(self) -> Sequence[TaskTraffic]:
        """Return the removed tasks from which a client is waiting for a response."""
        awaited = await self._run_in_reactor(self._listeners.awaited_responses)
        return merge_traffic(
            TaskTraffic(task_id=task_id, has_requests=True, request_ports=[port])
            for task_id, port in sorted(awaited)
        )

    async def keep(self) -> None:
        """Return immediately: there is no kernel state to repair."""

    async def close(self) -> None:
        """Close all ports, wait up to `drain_s` for open connections, and stop."""
        if not self._thread.is_alive():  # never started: run the reactor here, just to stop it
            self._reactor.stop()
            self._reactor.run()
            self._reactor.close()
            return
        idle = asyncio.Event()
        loop = asyncio.get_running_loop()

        def on_idle() -> None:
            loop.call_soon_threadsafe(idle.set)

        self._reactor.call(lambda: self._listeners.drain(on_idle))
        try:
            async with asyncio.timeout(self.drain_s):
                await idle.wait()
        except TimeoutError:
            log.warning("mesh_drain_timed_out", after_s=self.drain_s)
        finally:
            self._reactor.call(self._listeners.abort)
            self._reactor.stop()
            self._thread.join()
            self._reactor.close()

    async def _run_in_reactor[T](self, function: Callable[[], T]) -> T:
        """Run a function in the reactor's thread, and return its result or raise its error."""
        future: concurrent.futures.Future[T] = concurrent.futures.Future()

        def run() -> None:
            if not future.set_running_or_notify_cancel():
                return
            try:
                future.set_result(function())
            except Exception as error:  # noqa: BLE001  # re-raised in the caller
                future.set_exception(error)

        self._reactor.call(run)
        return await asyncio.wrap_future(future)
