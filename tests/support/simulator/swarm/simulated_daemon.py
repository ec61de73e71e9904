"""The daemon of a simulated node: real components on fakes, wired as in the real daemon."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from swarmpy.agent.agent import Agent
from swarmpy.agent.network.listeners import EVERY_ROLE, NodeListeners
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.protocol import TCP
from swarmpy.core.network.reserved_ports import TRANSFER_PORT, TRANSFERS
from swarmpy.core.network.routing import Listener
from swarmpy.errors import SwarmPyError
from swarmpy.gitops.deployer import GitDeployer
from swarmpy.kubernetes.lazy import LazyBackend
from swarmpy.manager.manager import Manager
from swarmpy.pb.dispatcher_pb2 import JoinQuorumRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.raft.node import RaftNode
from swarmpy.raft.settings import RaftSettings
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from tests.support.builders import seal
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours
from tests.support.fakes.network.memory_peers import MemoryPeerNetwork
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.simulator.swarm.machine import API_PORT, RAFT_PORT, STATE_DIR, Machine
from tests.support.simulator.world import World

RAFT_SETTINGS = RaftSettings(
    tick_s=0.25,
    heartbeat_s=0.25,
    snapshot_entries=60,
    snapshot_keep=10,
    segment_bytes=16 << 10,
    log_ahead_bytes=200,
)
"""Snapshots and segments are small so that a one-minute run creates many of each. Heartbeats are
infrequent because the Raft simulation covers Raft's behaviour under faults.
"""
ASK_AGAIN_S = 1.0
CALL_S = 20.0
TRANSFER_S = 2.0
ANNOUNCE_S = 5.0


async def _run_inline[T](work: Callable[[], T]) -> T:
    return work()


class Daemon:
    """One run of a node's daemon. It is created at each boot and keeps no state afterwards."""

    def __init__(self, host: Machine, world: World, boot: int) -> None:
        self._host = host
        self._world = world
        self._boot = boot
        self._ids = IdSource(world.rng(f"{host.name}/ids/{boot}"))
        self._rng = world.rng(f"{host.name}/daemon/{boot}")
        self.store: Store | None = None
        """Set on managers, as are `raft` and `manager`."""
        self.raft: RaftNode | None = None
        self.manager: Manager | None = None
        self._neighbours = FakeNeighbours(FakeGossip(host.clock), host.name, f"{host.name}:7947")
        """It has no keys and is therefore inactive. Gossip has its own simulation."""
        self.running_agent: Agent | None = None
        self._known_managers = [f"{name}:{API_PORT}" for name in world.managers]

    async def run(self, *, found: bool) -> None:
        """Run the node until cancelled. With `found`, bootstrap a single-manager swarm.

        Raises:
            SwarmPyError: an error that would terminate a real daemon.
        """
        host = self._host
        transport = MemoryTransport(self._world.network, host.name, host.identity)
        async with contextlib.AsyncExitStack() as cleanup, TaskGroup() as group:
            if host.is_manager:
                await self._start_manager(group, cleanup, transport, found=found)
            self.running_agent = self._agent(transport)
            group.create_task(self.running_agent.run(), name=f"{host.name}/agent")

    async def prepare_restart(self) -> None:
        """Take the steps of a real daemon before a restart, in their order."""
        raft, agent = self.raft, self.running_agent
        if agent is not None:
            await agent.before_restart()
        if raft is not None and raft.leadership.is_self and len(raft.members()) > 1:
            with contextlib.suppress(SwarmPyError, TimeoutError):
                async with asyncio.timeout(TRANSFER_S):
                    await raft.transfer_leadership()
        if agent is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ANNOUNCE_S):
                    await agent.detach()
                    await agent.announce_restart()

    def _agent(self, transport: MemoryTransport) -> Agent:
        host, listeners = self._host, NodeListeners()
        listeners.reserve(EVERY_ROLE, {Listener(TCP, TRANSFER_PORT): TRANSFERS})
        return Agent(
            listeners=listeners,
            create_fence=lambda: host.fence,
            fence_error=str,
            lease_port=host.lease_port,
            node_id=host.node_id,
            runtime=host.runtime,
            backup_engine=lambda: host.backup_engine,
            data_plane=host.data_plane,
            create_loopback_proxy=lambda: host.loopback_proxy,
            overlay=host.overlay,
            ingress=host.ingress,
            path_prober=host.path_prober,
            fault_sources=[lambda: host.faults],
            membership=self._neighbours,
            transport=transport,
            disk=host.disk,
            directory=STATE_DIR / "agent",
            seal=seal(host.node_id, self._rng),
            clock=host.clock,
            rng=self._rng,
            address=host.address,
            missing_addresses=lambda: host.missing_addresses,
            can_use_addresses=lambda: not host.missing_addresses,
            hostname=host.node_id,
            managers=lambda: self._known_managers,
            manager_status=host.manager_status,
            on_managers=self._on_managers,
            on_role=self._on_role,
        )

    async def _on_managers(self, api_addresses: Sequence[str]) -> None:
        self._known_managers = list(api_addresses)

    async def _on_role(self, role: NodeRole.ValueType) -> None:
        """Fail the run: role changes need new certificates and are not simulated."""
        self._world.story.blame(
            f"{self._host.name} was unexpectedly assigned {NodeRole.Name(role)}"
        )

    async def _start_manager(
        self,
        group: TaskGroup,
        cleanup: contextlib.AsyncExitStack,
        transport: MemoryTransport,
        *,
        found: bool,
    ) -> None:
        host, invariants = self._host, self._world.invariants
        address = f"{host.name}:{RAFT_PORT}"
        store = Store(host.clock, self._ids, guarded=True)
        state_machine = invariants.watched(host.name, store)
        peers = MemoryPeerNetwork(self._world.network, host.name, address)
        raft = RaftNode(
            host.name,
            state_machine,
            peers,
            host.disk,
            STATE_DIR / "raft",
            host.clock,
            self._rng,
            host.encryption,
            RAFT_SETTINGS,
        )
        cleanup.push_async_callback(raft.close)
        await raft.start({host.name: address} if found else None)
        store.connect(state_machine.proposing(raft.propose))
        manager = Manager(
            store=store,
            consensus=raft,
            transport=transport,
            clock=host.clock,
            ids=self._ids,
            rng=self._rng,
            settings=self._world.manager_settings,
            neighbours=self._neighbours,
            kubernetes=LazyBackend(),
            backup_engine=lambda: host.backup_engine,
            sender=host.sender,
            executor=_run_inline,
            git_backend=lambda: GitDeployer(self._world._git, _run_inline),
        )
        self.store, self.raft, self.manager = store, raft, manager
        server = await transport.serve(f"{host.name}:{API_PORT}", manager.register)
        cleanup.push_async_callback(server.stop, 0)
        group.create_task(raft.run(), name=f"{host.name}/raft")
        group.create_task(manager.run(), name=f"{host.name}/manager")
        group.create_task(self._record_leadership(raft), name=f"{host.name}/leadership")
        group.create_task(self._join_quorum(raft, transport), name=f"{host.name}/join")

    async def _record_leadership(self, raft: RaftNode) -> None:
        async for leadership in raft.watch_leadership():
            if leadership.is_self:
                self._world.story.tell("leads", node=self._host.name, term=leadership.term)
                self._world.invariants.led(self._host.name, leadership.term)

    async def _join_quorum(self, raft: RaftNode, transport: MemoryTransport) -> None:
        """Send JoinQuorum to each manager in turn until this one is a voter."""
        request = JoinQuorumRequest(manager=self._host.manager_status())
        attempts = 0
        while self._host.name not in raft.members():
            name = self._world.managers[attempts % len(self._world.managers)]
            attempts += 1
            channel = transport.channel(f"{name}:{API_PORT}")
            try:
                with convert_grpc_errors():
                    await DispatcherStub(channel).JoinQuorum(request, timeout=CALL_S)
            except SwarmPyError as error:
                self._world.story.tell("join_refused", node=self._host.name, why=str(error))
            finally:
                await channel.close(None)
            await self._host.clock.sleep(ASK_AGAIN_S)
