"""The mesh router: a data plane that needs no kernel rules and no privileges."""

from __future__ import annotations

import asyncio
import concurrent.futures
import random
import threading
from collections.abc import Callable, Mapping
from typing import Final, TypeVar

import structlog

from swarmpy.core.network.routing import Listener, RoutingTable
from swarmpy.dataplane.mesh.listener_manager import Switchboard
from swarmpy.dataplane.mesh.place import Place
from swarmpy.dataplane.mesh.reactor import Reactor
from swarmpy.dataplane.resolve import Resolver
from swarmpy.interfaces import Clock

log = structlog.get_logger()

DRAIN_S: Final = 30.0
LOOK_EVERY_S: Final = 0.05
"""Whether clients have their answers, while tasks wait for that before they stop."""

T = TypeVar("T")


class MeshRouter:
    """seams.DataPlane in a thread of its own: traffic and decisions never wait for each other."""

    carries_virtual_addresses = False
    carries_virtual_ports = False
    keeps_clients = False

    def __init__(
        self,
        listen_host: str,
        clock: Clock,
        rng: random.Random,
        *,
        drain_s: float = DRAIN_S,
        place: Callable[[Listener], Place] | None = None,
    ) -> None:
        """Publish on `listen_host`: "0.0.0.0", "::" (IPv4 as well) or one address.

        `drain_s` is how long open connections may go on after `close`. `place` says where a
        port is to be, if not there.
        """
        self._not_kept: set[str] = set()
        """Network policies, which only a kernel can enforce."""
        self._clock = clock
        self._drain_s = drain_s
        self._resolver = Resolver()
        self._reactor = Reactor(clock)
        self._switchboard = Switchboard(
            self._reactor, listen_host, rng, place or (lambda _: Place(listen_host))
        )
        self._thread = threading.Thread(target=self._reactor.run, name="mesh", daemon=True)

    async def start(self) -> None:
        """Begin; nothing is published before a table is installed."""
        self._thread.start()

    async def try_nodes(self) -> Mapping[str, float | None]:
        """Return nothing: nobody is sent on with the client's address."""
        return {}

    async def install(self, table: RoutingTable) -> Mapping[tuple[str, int], str]:
        """Make the table true: connections that are open go on, new ones follow it.

        Returns: (protocol, port) -> why, for each port that could not be opened here.
        """
        guards = {one.id for one in table.guards}
        if guards - self._not_kept:
            log.error("policies_not_kept", policies=sorted(guards), why="no kernel rules here")
        self._not_kept = guards
        resolved = await self._resolver.resolved(table)
        return await self._ask(lambda: self._switchboard.install(resolved))

    async def answered(self) -> None:
        """Return once nobody waits for the answer of an endpoint that has left the table."""
        while await self._ask(self._switchboard.owes_answers):
            await self._clock.sleep(LOOK_EVERY_S)

    async def keep(self) -> None:
        """Return: nobody can take away what only this process has."""

    async def close(self) -> None:
        """Close every port, and after the last connection, or `drain_s`, everything."""
        if not self._thread.is_alive():  # never started: the reactor ends here, at once
            self._reactor.stop()
            self._reactor.run()
            self._reactor.close()
            return
        idle = asyncio.Event()
        loop = asyncio.get_running_loop()

        def tell() -> None:
            loop.call_soon_threadsafe(idle.set)

        self._reactor.call(lambda: self._switchboard.drain(tell))
        try:
            async with asyncio.timeout(self._drain_s):
                await idle.wait()
        except TimeoutError:
            log.warning("mesh_drain_cut_short", after_s=self._drain_s)
        finally:
            self._reactor.call(self._switchboard.abort)
            self._reactor.stop()
            self._thread.join()
            self._reactor.close()

    async def _ask(self, question: Callable[[], T]) -> T:
        """Return, or raise, what a function does in the reactor's thread."""
        answer: concurrent.futures.Future[T] = concurrent.futures.Future()

        def respond() -> None:
            if not answer.set_running_or_notify_cancel():
                return
            try:
                answer.set_result(question())
            except Exception as error:  # noqa: BLE001 - it is raised where the question was asked
                answer.set_exception(error)

        self._reactor.call(respond)
        return await asyncio.wrap_future(answer)
