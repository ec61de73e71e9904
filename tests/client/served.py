"""Serves the simulated swarm of `tests.support` on real sockets, for the SDK and the CLI.

The manager m1 and the worker w1 are real, and so are their agents. Their containers are those of
`FakeRuntime`, which `tests/support/fakes/runtime/container.py` describes. The swarm has its own
thread, and skips the time in which it would be idle: a call returns after the swarm has reacted.
"""

import asyncio
import inspect
import math
import random
import selectors
import threading
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from swarmpy.agent.images.lazy import PushedImages
from swarmpy.errors import SwarmPyError
from swarmpy.manager.cancel_scope import CancelScopeGroup
from swarmpy.manager.leader import CONTROLLERS
from swarmpy.pb.control_pb2 import CreateServiceRequest
from swarmpy.pb.objects_pb2 import Cluster, Service
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.rpc.grpc_transport import GrpcTransport, serve_local
from swarmpy.security.node_identity import NodeIdentity
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from tests.support.images import FakeImageStore
from tests.support.simulator.swarm.simulation import Swarm

SETTLE_S = 1.0
"""Simulated time after each write: enough to schedule tasks, start them and report that."""
STREAM_S = 60.0
"""Simulated time that passes at once while a client follows a stream."""
TIMEOUT_S = 60.0

Handler = Callable[[Any, Any], Awaitable[Any]]
"""Takes the serialized request, or an iterator of them, and the context of the call."""


class _SkippingSelector(selectors.DefaultSelector):
    """Keeps a loop's time. Until one of the `horizons` it jumps to each timer without waiting."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.horizons: list[float] = []
        self.real_waits = 0
        """The number of operations in progress that take real time. Nothing is skipped then."""

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout and not self.real_waits and self.now < max(self.horizons, default=0):
            if not (ready := super().select(0)):
                self.now += timeout
            return ready
        started_s = time.monotonic()
        ready = super().select(timeout)
        self.now += min(time.monotonic() - started_s, math.inf if timeout is None else timeout)
        return ready


class _SkippingLoop(asyncio.SelectorEventLoop):
    """Can skip idle time like `VirtualLoop`, but supports the sockets and threads of gRPC."""

    def __init__(self) -> None:
        self._skipping = _SkippingSelector()
        super().__init__(self._skipping)

    def time(self) -> float:
        return self._skipping.now

    @contextmanager
    def skipping(self, seconds: float) -> Iterator[None]:
        """Skip idle time during the block, up to `seconds`."""
        self._skipping.horizons.append(horizon := self.time() + seconds)
        try:
            yield
        finally:
            self._skipping.horizons.remove(horizon)

    async def skip(self, seconds: float) -> None:
        with self.skipping(seconds):
            await asyncio.sleep(seconds)

    def in_real_time(self, future: asyncio.Future[Any]) -> asyncio.Future[Any]:
        """Skip nothing until `future` is done, or a timeout around it would expire at once."""

        def finished(_future: object) -> None:
            self._skipping.real_waits -= 1

        self._skipping.real_waits += 1
        future.add_done_callback(finished)
        return future

    def run_in_executor(self, *args: Any) -> Any:
        return self.in_real_time(super().run_in_executor(*args))

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        # All loops of a process poll gRPC's one queue. This one may find it empty, or get an event
        # for the closed loop of a client.
        if "PollerCompletionQueue" not in context["message"]:
            super().call_exception_handler(context)


class _CallContext:
    """Wraps gRPC's context of a call, whose writes take real time."""

    def __init__(self, context: Any, loop: _SkippingLoop) -> None:
        self._context = context
        self._loop = loop

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    async def write(self, message: bytes) -> None:
        await self._loop.in_real_time(asyncio.ensure_future(self._context.write(message)))


class Endpoint:
    """One listener of the manager. It records calls and injects faults, by method name."""

    def __init__(self, loop: _SkippingLoop) -> None:
        self.address = ""
        self.calls: list[str] = []
        self.last_request: dict[str, Any] = {}
        self.active: Counter[str] = Counter()
        """The number of calls in progress."""
        self.failures: dict[str, list[SwarmPyError]] = {}
        """The next calls raise these errors, one each, before they reach the manager."""
        self.wrappers: dict[str, Callable[[Handler, Any, Any], Awaitable[Any]]] = {}
        """Each is called with the manager's handler and that handler's arguments."""
        self._loop = loop
        self._scopes = CancelScopeGroup()

    def break_calls(self, error: SwarmPyError) -> None:
        """End the calls in progress with an error."""
        scopes, self._scopes = self._scopes, CancelScopeGroup()
        self._loop.call_soon_threadsafe(scopes.cancel, error)

    def intercept(self, name: str, handler: Any) -> Any:
        """Return a gRPC method handler that passes calls on to `handler`."""
        streams = (handler.request_streaming, handler.response_streaming)
        kind = "_".join("stream" if is_stream else "unary" for is_stream in streams)
        proceed = getattr(handler, kind)

        async def intercepted(request: Any, context: Any) -> Any:
            self.calls.append(name)
            self.last_request[name] = request
            if self.failures.get(name):
                raise self.failures[name].pop(0)
            serve = partial(self.wrappers[name], proceed) if name in self.wrappers else proceed
            self.active[name] += 1
            try:
                # A manager that waits for a client's next message has to wait in real time.
                with self._loop.skipping(0 if handler.request_streaming else STREAM_S):
                    async with self._scopes.enter():
                        response = await serve(request, _CallContext(context, self._loop))
            finally:
                self.active[name] -= 1
            if not name.startswith(("Get", "List")):
                await self._loop.skip(SETTLE_S)
            return response

        return getattr(grpc, f"{kind}_rpc_method_handler")(intercepted)


class _InterceptedServer(grpc.GenericRpcHandler):
    """Takes the place of a gRPC server in `Manager.register`, and is a handler of the real one."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._services: list[Any] = []

    def add_generic_rpc_handlers(self, services: Any) -> None:
        self._services.extend(services)

    def service(self, handler_call_details: Any) -> Any:
        for service in self._services:
            if handler := service.service(handler_call_details):
                name = handler_call_details.method.rpartition("/")[2]
                return self._endpoint.intercept(name, handler)
        return None


class ServedSwarm:
    """The methods block, and may be called from any thread but the swarm's own."""

    def __init__(self, loop: _SkippingLoop) -> None:
        self._loop = loop
        self._ids = IdSource(random.Random(1))
        self._servers: list[object] = []
        """gRPC closes its wake-up socket with the last server, which must outlive the loop."""
        self.simulation: Swarm = self.call(Swarm, 1, 1, 1)

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        """Call a function or a coroutine function on the swarm's thread, and return its result."""

        async def called() -> Any:
            with self._loop.skipping(STREAM_S):
                result = function(*args)
                return await result if inspect.isawaitable(result) else result

        return asyncio.run_coroutine_threadsafe(called(), self._loop).result(TIMEOUT_S)

    def run_for(self, seconds: float) -> None:
        """Advance the simulated time."""
        self.call(self._loop.skip, seconds)

    @contextmanager
    def listening(self, at: Path | NodeIdentity) -> Iterator[Endpoint]:
        """Serve the manager on a socket file, or with TLS on a loopback port."""
        endpoint = Endpoint(self._loop)

        def register(server: grpc.aio.Server) -> None:
            intercepted = _InterceptedServer(endpoint)
            self.simulation.hosts["m1"].daemon.manager.register(intercepted)
            server.add_generic_rpc_handlers([intercepted])

        async def start() -> Any:
            if isinstance(at, Path):
                return await serve_local(at, register)
            return await GrpcTransport(lambda: at).serve("127.0.0.1:0", register)

        server = self._await(start())
        self._servers.append(server)
        endpoint.address = f"unix://{at}" if isinstance(at, Path) else server.address
        try:
            yield endpoint
        finally:
            self._await(server.stop(0))

    def _await(self, coroutine: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(TIMEOUT_S)

    # --- reading the store

    @property
    def store(self) -> Store:
        return self.simulation.stores()["m1"]

    @property
    def cluster(self) -> Cluster:
        return self.only("clusters")

    def rows(self, table: str) -> list[Any]:
        """Return the rows of a table. They are read-only, and do not follow later changes."""
        return self.call(list, self.store.view.table(table))

    def only(self, table: str) -> Any:
        [row] = self.rows(table)
        return row

    def find(self, table: str, name_or_id: str) -> Any:
        return self.call(self.store.view.table(table).resolve, name_or_id)

    # --- changing the swarm

    def create_service(self, spec: ServiceSpec) -> Service:
        """Create a service through the API, and let its tasks start."""
        request = CreateServiceRequest(spec=spec)
        service = self.call(lambda: self.simulation.client().CreateService(request))
        self.run_for(SETTLE_S)
        return service

    def put(self, table: str, row: Any) -> Any:
        """Store a new row without validation, and return it as stored."""
        row.id = row.id or self._ids.new_id()
        self._write(lambda tx: tx.table(table).create(row))
        return self.find(table, row.id)

    @contextmanager
    def edit(self, table: str, name_or_id: str) -> Iterator[Any]:
        """Yield a copy of a row, and store it after the block without validation."""
        stored = self.find(table, name_or_id)
        edited = type(stored).FromString(stored.SerializeToString())
        yield edited

        def replace(tx: Any) -> None:
            with tx.table(table).edit(stored.id) as row:
                edited.version = row.version
                row.CopyFrom(edited)

        self._write(replace)

    def delete(self, table: str, row_id: str) -> None:
        self._write(lambda tx: tx.table(table).delete(row_id))

    def _write(self, change: Callable[[Any], object]) -> None:
        async def write() -> None:
            async with self.store.update() as tx:
                change(tx)

        self.call(write)

    def accept_images(self, directory: Path) -> None:
        """Let the nodes store pushed images. They must have booted with `with_docker`."""
        for name, host in self.simulation.hosts.items():
            transfers, rng = host.daemon.running_agent.transfers, random.Random(name)
            PushedImages(name, directory / name, FakeImageStore(), transfers, host.clock, rng)

    def freeze(self) -> None:
        """Stop the controllers and ignore the agents' reports, so that rows stay as written."""
        names = {controller.__name__ for controller in CONTROLLERS}
        names |= {"statuses", "liveness", "quorum", "kubernetes objects"}

        async def stop() -> None:
            tasks = [task for task in asyncio.all_tasks() if task.get_name() in names]
            assert {task.get_name() for task in tasks} == names
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

        self.call(stop)


def with_docker(simulation: Swarm) -> None:
    """Make the nodes report a Docker Engine."""
    for host in simulation.hosts.values():
        host.runtime.engine = "docker 28.1.0"


@contextmanager
def served(prepare: Callable[[Swarm], object] = lambda _: None) -> Iterator[ServedSwarm]:
    """Run a swarm, whose hosts `prepare` may change before they boot.

    Raises:
        Broken: an invariant was violated or a component crashed.
    """
    loop, stop = _SkippingLoop(), asyncio.Event()

    def run() -> None:
        with asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(stop.wait())

    thread = threading.Thread(target=run, name="swarm")
    with ExitStack() as cleanup:
        thread.start()
        cleanup.callback(thread.join)
        cleanup.callback(loop.call_soon_threadsafe, stop.set)
        swarm = ServedSwarm(loop)
        prepare(swarm.simulation)
        swarm.call(swarm.simulation.__aenter__)
        cleanup.callback(swarm.call, swarm.simulation.__aexit__)
        with swarm.edit("nodes", swarm.simulation.tainted) as node:
            node.spec.ClearField("taints")
        swarm.run_for(SETTLE_S)
        yield swarm
