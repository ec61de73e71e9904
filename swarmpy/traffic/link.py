"""The daemon's connection to the traffic process, which it starts and replaces as needed."""

import asyncio
import contextlib
import itertools
import socket
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.concurrency.ticks import next_tick
from swarmpy.interfaces import Clock
from swarmpy.observe.mesh_counts import COUNTS
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.ingress_local_pb2 import IngressRequests
from swarmpy.rpc.child_process import detached_process
from swarmpy.system.replaced_code import replaced_files_in_tree
from swarmpy.system.watchdog import Cause, Watchdog, send_heartbeats
from swarmpy.traffic.channel import Channel, peer_pid, short_path
from swarmpy.traffic.protocol import SOCKET_NAME, Heartbeat, Hello, Order, Reply, Serving

log = structlog.get_logger()

RESTART_MIN_S: Final = 0.05
RESTART_MAX_S: Final = 5.0
BACKOFF_RESET_S: Final = 30.0


class TrafficLink:
    """Cancelling `run` leaves the process as it is."""

    def __init__(self, state_dir: Path, hello: Hello, clock: Clock) -> None:
        self.hello = hello
        self.has_peers: Callable[[], bool] = bool
        self.restorers: list[Callable[[], Awaitable[object]]] = []
        """Each sends a client's configuration to a new process."""
        self.keep_gossip: Callable[[], Awaitable[object]] | None = None
        """The same for the gossip process, while one runs."""
        self.generation = 0
        """Counts the connections. The first table on each must be complete."""
        self.attached = asyncio.Event()
        self.is_taking_over = False
        """Whether the process had a predecessor when it was attached."""
        self.is_serving = False
        self.ingress_draining: Sequence[TaskTraffic] = ()
        self.on_ingress_requests: Callable[[IngressRequests], None] = lambda _batch: None
        self._state_dir = state_dir
        self._clock = clock
        self._channel: Channel | None = None
        self._calls: dict[int, asyncio.Future[Any]] = {}
        self._numbers = itertools.count(1)
        self._watchdog = Watchdog(partial(next_tick, clock))

    async def call(self, order: Callable[[], Order], *descriptors: int) -> Any:
        """Return an order's result. If the process exits, the order is built again for the next."""
        while True:
            while self._channel is None:
                await self.attached.wait()
            number = next(self._numbers)
            future = self._calls[number] = asyncio.get_running_loop().create_future()
            try:
                self._channel.send((number, order()), *descriptors)
                with contextlib.suppress(ConnectionError):
                    return await future
            finally:
                del self._calls[number]

    def notify(self, order: Callable[[], Order]) -> None:
        """Send an order if a process is attached, without waiting for the result."""
        if self._channel is not None:
            self._channel.send((0, order()))

    def send_heartbeat(self) -> None:
        self.notify(lambda: Heartbeat(self.has_peers()))

    async def report_serving(self) -> None:
        """Call it once the agent has installed everything that the node serves."""
        self.is_serving = True
        await self.call(Serving)

    async def run(self) -> None:
        """Attach to the running process, and start another whenever there is none that works."""
        with (
            contextlib.suppress(OSError, ValueError),
            socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as sock,
        ):
            with short_path(self._state_dir / SOCKET_NAME) as address:
                sock.connect(address)
            pid = peer_pid(sock)
            if replaced := await asyncio.to_thread(replaced_files_in_tree, pid):
                log.info("traffic_process_outdated", pid=pid, replaced=sorted(replaced))
            else:
                await self._use(sock, pid)
        delay_s = RESTART_MIN_S
        while True:
            started_s = self._clock.monotonic()
            try:
                await self._use(*detached_process("swarmpy.traffic", str(self._state_dir)))
            except OSError as error:
                log.warning("traffic_process_exited", error=str(error))
            if self._clock.monotonic() - started_s > BACKOFF_RESET_S:
                delay_s = RESTART_MIN_S
            await self._clock.sleep(delay_s)
            delay_s = min(2 * delay_s, RESTART_MAX_S)

    async def _use(self, sock: socket.socket, pid: int) -> None:
        """Raises OSError once the process has disconnected."""

        def on_frozen(cause: Cause) -> None:
            log.error("traffic_process_frozen", pid=pid, cause=cause)

        with contextlib.closing(Channel(sock)) as channel:
            async with raising_first_error() as group:
                group.create_task(self._watchdog.watch(pid, on_frozen))
                channel.send((0, self.hello))
                self.is_taking_over = (await channel.receive()).result
                log.info("traffic_process_attached", pid=pid)
                group.create_task(
                    send_heartbeats(self.send_heartbeat, partial(next_tick, self._clock))
                )
                group.create_task(self._restore())
                await self._read_replies(channel)

    async def _restore(self) -> None:
        for restore in self.restorers:
            await restore()
        if self.keep_gossip is not None:
            await self.keep_gossip()
        if self.is_serving:
            await self.call(Serving)

    async def _read_replies(self, channel: Channel) -> None:
        self._channel = channel
        self.generation += 1
        self.attached.set()
        try:
            while True:
                reply: Reply = await channel.receive()
                self._watchdog.beat()
                self.ingress_draining = reply.ingress_draining
                COUNTS.update(reply.mesh_counts)
                if reply.ingress_requests is not None:
                    self.on_ingress_requests(reply.ingress_requests)
                if (future := self._calls.get(reply.number)) and not future.done():
                    future.set_result(reply.result)
        finally:
            self._channel, self.ingress_draining = None, ()
            self.attached.clear()
            for future in self._calls.values():
                if not future.done():
                    future.set_exception(ConnectionError())
