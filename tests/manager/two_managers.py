"""Two managers behind real gRPC servers on loopback, sharing a fake quorum."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from swarmpy.daemon.clock import SystemClock
from swarmpy.interfaces import RpcServer
from swarmpy.kubernetes.backend import Backend
from swarmpy.manager.bootstrap import bootstrap_cluster
from swarmpy.manager.kubernetes.interface import Object
from swarmpy.manager.kubernetes.migration import migrate
from swarmpy.manager.manager import Manager
from swarmpy.manager.metric_history.archive import MetricArchive
from swarmpy.manager.server import Context
from swarmpy.manager.settings import ManagerSettings
from swarmpy.observe.audit_log import AuditLog
from swarmpy.pb.control_pb2_grpc import ControlStub
from swarmpy.pb.dispatcher_pb2 import Hello
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.objects_pb2 import ManagerStatus, Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.rpc.error_interceptor import ErrorInterceptor
from swarmpy.rpc.peer import LOCAL, Peer, account_peer, peer_of
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from tests.manager.fake_quorum import FakeConsensus, FakeQuorum
from tests.manager.one_manager import AUTHORITY, GOSSIP_KEY, put
from tests.support import builders
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours
from tests.support.fakes.runtime.backups import FakeBackupEngine

SETTINGS = ManagerSettings(leader_wait_s=1.0, diff_delay_s=0.001, quorum_check_s=60.0)


class Loopback:
    """Implements `Transport` without certificates: callers state their identity in metadata."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self.channels: list[grpc.aio.Channel] = []

    identity_version = 0

    def channel(self, address: str) -> grpc.aio.Channel:
        interceptors = _identity_interceptors(f"manager:{self._node_id}")
        self.channels.append(grpc.aio.insecure_channel(address, interceptors=interceptors))
        return self.channels[-1]

    async def serve(self, address: str, register: Callable[[Any], None]) -> RpcServer:
        raise AssertionError("the tests start their own servers")


class _IdentityInterceptor(grpc.aio.UnaryUnaryClientInterceptor):  # type: ignore[type-arg]
    def __init__(self, identity: str) -> None:
        self._identity = identity

    async def intercept_unary_unary(self, continuation: Any, details: Any, request: Any) -> Any:
        return await continuation(_with_identity(details, self._identity), request)


class _StreamIdentityInterceptor(grpc.aio.UnaryStreamClientInterceptor):  # type: ignore[type-arg]
    def __init__(self, identity: str) -> None:
        self._identity = identity

    async def intercept_unary_stream(self, continuation: Any, details: Any, request: Any) -> Any:
        return await continuation(_with_identity(details, self._identity), request)


def _identity_interceptors(identity: str) -> list[Any]:
    return [_IdentityInterceptor(identity), _StreamIdentityInterceptor(identity)]


def _with_identity(details: Any, identity: str) -> Any:
    metadata = grpc.aio.Metadata(*(details.metadata or ()), ("who", identity))
    return details._replace(metadata=metadata)


def control(channel: grpc.aio.Channel) -> Any:
    """Return the Control stub, typed as Any because grpc.aio builds its methods at run time."""
    return ControlStub(channel)


def dispatcher(channel: grpc.aio.Channel) -> Any:
    return DispatcherStub(channel)


def _identify_peer(context: Context) -> Peer:
    """Read the caller from metadata: "manager:m2", "worker:w1" or "account:a1". Default: local."""
    if "x509_pem_cert" in context.auth_context():  # a test has added a server with TLS
        return peer_of(context)
    metadata: Any = context.invocation_metadata() or ()
    identity_header = dict(metadata).get("who", "")
    if not identity_header:
        return LOCAL
    kind, _, node_id = str(identity_header).partition(":")
    if kind == "account":
        return account_peer(node_id, "c1")
    return Peer(node_id, NODE_ROLE_MANAGER if kind == "manager" else NODE_ROLE_WORKER, "c1")


class PausedMigration(Backend):
    """Stores no Kubernetes objects for native ones at first, since that conflicts with tests."""

    is_paused = True

    def unmigrated(self, view: View, namespace: str) -> Iterator[Object]:
        if not self.is_paused:
            yield from super().unmigrated(view, namespace)


class Managers:
    """Managers m1 and m2, with m1 as the leader."""

    def __init__(self, audit_dir: Path | None = None, history_dir: Path | None = None) -> None:
        self.archives = {
            node_id: MetricArchive(history_dir and history_dir / node_id)
            for node_id in ("m1", "m2")
        }
        self.audit_logs = {
            node_id: AuditLog(audit_dir / node_id) for node_id in ("m1", "m2") if audit_dir
        }
        self.quorum = FakeQuorum()
        self.kubernetes = PausedMigration()
        self.backup_engine = FakeBackupEngine({}, {}, SystemClock())
        self.transports = {node_id: Loopback(node_id) for node_id in ("m1", "m2")}
        self.stores: dict[str, Store] = {}
        self.addresses: dict[str, str] = {}
        self.managers: dict[str, Manager] = {}
        self.servers: dict[str, Any] = {}

    async def start(self, node_id: str, settings: ManagerSettings) -> None:
        rng = random.Random(node_id)
        store = Store(SystemClock(), IdSource(rng), guarded=True)
        consensus: FakeConsensus = self.quorum.member(node_id, store)
        store.connect(consensus.propose)
        manager = Manager(
            store=store,
            consensus=consensus,
            transport=self.transports[node_id],
            clock=SystemClock(),
            ids=IdSource(rng),
            rng=rng,
            neighbours=FakeNeighbours(FakeGossip(SystemClock()), node_id, f"{node_id}:7947"),
            settings=settings,
            controllers=(),
            identify_peer=_identify_peer,
            audit=self.audit_logs.get(node_id),
            metric_archive=self.archives[node_id],
            kubernetes=self.kubernetes,
            backup_engine=lambda: self.backup_engine,
        )
        server = grpc.aio.server(interceptors=[ErrorInterceptor()])
        manager.register(server)
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        self.stores[node_id], self.managers[node_id] = store, manager
        self.servers[node_id], self.addresses[node_id] = server, f"127.0.0.1:{port}"

    async def start_migration(self) -> None:
        """Store Kubernetes objects for the existing native objects, and let the leader continue."""
        self.kubernetes.is_paused = False
        ctx = self.managers["m1"]._ctx
        for namespace in sorted(["", *(stack.name for stack in ctx.store.view.stacks)]):
            while await ctx.write(partial(migrate, ctx, self.kubernetes, namespace)):
                pass

    def status(self, node_id: str) -> ManagerStatus:
        return ManagerStatus(raft_address=f"{node_id}:2377", api_address=self.addresses[node_id])

    def node(self, node_id: str) -> Node:
        node = builders.node(node_id, role=NODE_ROLE_MANAGER)
        node.manager.CopyFrom(self.status(node_id))
        return node

    @asynccontextmanager
    async def channel(self, node_id: str, identity: str = "") -> AsyncIterator[grpc.aio.Channel]:
        interceptors = _identity_interceptors(identity) if identity else []
        async with grpc.aio.insecure_channel(
            self.addresses[node_id], interceptors=interceptors
        ) as opened:
            yield opened


@asynccontextmanager
async def two_managers(
    settings: ManagerSettings = SETTINGS,
    audit_dir: Path | None = None,
    history_dir: Path | None = None,
) -> AsyncIterator[Managers]:
    managers = Managers(audit_dir, history_dir)
    async with AsyncExitStack() as stack:
        for audit_log in managers.audit_logs.values():
            stack.callback(audit_log.close)
        for node_id in ("m1", "m2"):
            stack.callback(managers.archives[node_id].close)
            await managers.start(node_id, settings)
            stack.push_async_callback(managers.servers[node_id].stop, None)
        managers.quorum.set_leader("m1")
        first = Hello(address="m1", manager=managers.status("m1"))
        await bootstrap_cluster(
            managers.stores["m1"],
            AUTHORITY,
            cluster_id="c1",
            node_id="m1",
            hello=first,
            gossip_key=GOSSIP_KEY,
            now_ms=time.time_ns() // 1_000_000,
        )
        await put(managers.stores["m1"], nodes=[managers.node("m2"), builders.node("w1")])
        running = [asyncio.create_task(manager.run()) for manager in managers.managers.values()]
        try:
            yield managers
        finally:
            for task in running:
                task.cancel()
            await asyncio.wait(running)
