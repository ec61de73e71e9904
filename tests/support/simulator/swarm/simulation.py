"""Deterministic simulation of a swarm: real managers and agents in one process, in virtual time.

    async def main(rng):
        async with Swarm(seed=7) as swarm:
            await swarm.client().CreateService(...)
            await swarm.crash("w1")
            await swarm.run_for(60)

The block raises `Broken` if an invariant is violated or a component crashes.
"""

import asyncio
import random
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING, Self

from swarmpy.client.transport.consent import add_accepted
from swarmpy.errors import SwarmPyError
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.control_pb2_grpc import ControlStub
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.peer import Peer
from swarmpy.store.store import Store
from swarmpy.store.view import View
from tests.support.fakes.network.memory_network import MemoryNetwork
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.simulator.story import Broken, Story
from tests.support.simulator.swarm.first_rows import write_first_rows, write_node_row
from tests.support.simulator.swarm.invariants import Invariants
from tests.support.simulator.swarm.machine import API_PORT
from tests.support.simulator.swarm.simulated_host import SimulatedHost
from tests.support.simulator.world import World

if TYPE_CHECKING:
    from swarmpy.pb.control_pb2_grpc import ControlAsyncStub

PEOPLE = "people"
"""The host that clients call from. No faults are injected on it."""
START_S = 60.0
LOOK_S = 0.1
JOIN_S = 5.0
LINES_SHOWN = 60


class _WithAcceptedRisks:
    """A channel whose requests get the risks of the marker `accepts`, as those of the SDK do."""

    def __init__(self, channel):
        self._channel = channel

    def __getattr__(self, name):
        return getattr(self._channel, name)

    def unary_unary(self, method, request_serializer, **options):
        def serialize(request):
            add_accepted(request)
            return request_serializer(request)

        return self._channel.unary_unary(method, request_serializer=serialize, **options)


class Swarm:
    """Managers m1, m2, … and workers w1, w2, …; every node runs tasks."""

    def __init__(
        self,
        seed: int,
        managers: int = 3,
        workers: int = 5,
        *,
        settings: ManagerSettings | None = None,
    ) -> None:
        names = tuple(f"m{n + 1}" for n in range(managers))
        self.story = Story(asyncio.get_running_loop())
        self.invariants = Invariants(self.story, self.running_on)
        self.network = MemoryNetwork(random.Random(f"{seed}/network"))
        self.world = World(
            seed, self.network, self.story, self.invariants, names, manager_settings=settings
        )
        self.network.add_host(PEOPLE)
        all_names = (*names, *(f"w{n + 1}" for n in range(workers)))
        self.hosts = {name: SimulatedHost(self.world, name) for name in all_names}
        self.tainted = all_names[-1]
        """The node that has `workload_specs.TAINT`."""
        self._cleanup = AsyncExitStack()

    async def __aenter__(self) -> Self:
        self._cleanup.enter_context(self.story.listening())
        self._cleanup.push_async_callback(self.end)
        try:
            await self.start()
        except BaseException:
            await self._cleanup.aclose()
            raise
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self._cleanup.aclose()
        self.raise_if_broken()

    # --- lifecycle

    async def start(self) -> None:
        """Bootstrap the swarm on the first manager and join the other nodes.

        Raises:
            Broken: the swarm is not ready within START_S.
        """
        first_manager = self.hosts[self.world.managers[0]]
        first_manager.boot(found=True)
        await self.until(
            lambda: self.leader() is first_manager, START_S, "the first manager is leader"
        )
        await write_first_rows(self.stores()[first_manager.name], self.hosts.values())
        for host in self.hosts.values():
            if host is not first_manager:
                host.boot()
        await self.until(self._is_complete, START_S, "every node is READY and every manager votes")

    def new_worker(self) -> SimulatedHost:
        """Return a new host, for `join`."""
        return SimulatedHost(self.world, f"w{len(self.hosts) - len(self.world.managers) + 1}")

    async def join(self, host: SimulatedHost, within_s: float = START_S) -> None:
        """Add a worker to the running swarm, and boot it. Raises Broken on timeout."""
        while True:
            await self.until(lambda: self.leader() is not None, within_s, "there is a leader")
            leader = self.leader()
            assert leader is not None
            with suppress(SwarmPyError, TimeoutError):
                async with asyncio.timeout(JOIN_S):
                    await write_node_row(self.stores()[leader.name], host)
                break
            await asyncio.sleep(LOOK_S)
        self.hosts[host.name] = host
        host.boot()

    async def end(self) -> None:
        """Power off all hosts."""
        self.story.is_over = True
        for host in self.hosts.values():
            if host.is_up:
                await host.cut_power()

    async def until(self, condition: Callable[[], bool], within_s: float, what: str) -> None:
        """Wait until `condition` is true. Raises Broken on timeout."""
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + within_s
        while not condition():
            if loop.time() >= deadline_s:
                self.story.blame(f"timed out after {within_s:g} s waiting for: {what}")
            self.raise_if_broken()
            await asyncio.sleep(LOOK_S)

    async def run_for(self, seconds: float) -> None:
        """Advance virtual time. Raises Broken as soon as a violation is recorded."""
        try:
            async with asyncio.timeout(seconds):
                await self.story.broken.wait()
        except TimeoutError:
            return
        self.raise_if_broken()

    def raise_if_broken(self) -> None:
        """Raise Broken, with the seed and the end of the trace, if a violation was recorded."""
        if self.story.faults:
            story = "\n".join(self.story.lines()[-LINES_SHOWN:])
            raise Broken(f"seed {self.world.seed}: {self.story.faults[0]}\n{story}")

    # --- client access

    def client(self, manager: str = "") -> ControlAsyncStub:
        """Return a Control stub for the named manager, or by default the first that is up."""
        name = manager or next((n for n in self.world.managers if self.hosts[n].is_up), "m1")
        peer: Peer = self.hosts[name].identity()
        channel = MemoryTransport(self.network, PEOPLE, lambda: peer).channel(f"{name}:{API_PORT}")
        return ControlStub(_WithAcceptedRisks(channel))

    # --- fault injection

    async def crash(self, node: str) -> None:
        """Cut a host's power, losing its unsynced data and killing its containers."""
        self.story.tell("FAULT crash", node=node)
        await self.hosts[node].cut_power()

    async def stop(self, node: str) -> None:
        """Stop a host's daemon as `swarmpy stop` does, which may hand standby volumes over."""
        self.story.tell("FAULT stop", node=node)
        host = self.hosts[node]
        if host.daemon is not None and host.daemon.running_agent is not None:
            for note in await host.daemon.running_agent.before_stop():
                self.story.tell("volume_at_stop", node=node, outcome=note.text)
        await host.stop_daemon()

    async def stop_for_restart(self, node: str) -> None:
        """Stop a host's daemon after it has announced a restart. `restart` starts the next one."""
        self.story.tell("FAULT planned restart", node=node)
        host = self.hosts[node]
        if host.daemon is not None:
            await host.daemon.prepare_restart()
        await host.stop_daemon()

    def restart(self, node: str) -> None:
        """Boot a host that crashed, or start a daemon that was stopped."""
        self.story.tell("FAULT restart", node=node)
        self.hosts[node].boot()

    def partition(self, a: str, b: str, *, one_way: bool = False) -> None:
        self.story.tell("FAULT partition", a=a, b=b, one_way=one_way)
        self.network.partition(a, b, one_way=one_way)

    def slow(self, a: str, b: str, extra_s: float) -> None:
        self.story.tell("FAULT slow", a=a, b=b, extra_s=extra_s)
        self.network.slow(a, b, extra_s)

    def lose(self, a: str, b: str, probability: float) -> None:
        self.story.tell("FAULT lose", a=a, b=b, probability=probability)
        self.network.lose(a, b, probability)

    def skew(self, node: str, seconds: float) -> None:
        """Offset a node's wall clock by the given number of seconds."""
        self.story.tell("FAULT skew", node=node, seconds=seconds)
        self.hosts[node].clock.skew_s = seconds

    def fill_disk(self, node: str) -> None:
        self.story.tell("FAULT disk full", node=node)
        self.hosts[node].disk.fill()

    def free_disk(self, node: str) -> None:
        self.story.tell("FAULT disk free", node=node)
        self.hosts[node].disk.free()

    def slow_disk(self, node: str, sync_s: float) -> None:
        self.story.tell("FAULT disk slow", node=node, sync_s=sync_s)
        self.hosts[node].disk.sync_s = sync_s

    def mend(self, a: str, b: str) -> None:
        """Clear the faults on the link between two nodes."""
        self.story.tell("FAULT link restored", a=a, b=b)
        self.network.mend(a, b)

    def kill_task(self, node: str) -> None:
        """Kill one running container on a node, if there is any, as the kernel might."""
        running = sorted(self.hosts[node].running())
        self.story.tell("FAULT kill", node=node, task=running[:1])
        for task in running[:1]:
            self.hosts[node].runtime.kill(task)

    def engine(self, node: str, *, answers: bool) -> None:
        """Make a node's container engine available or unavailable."""
        self.story.tell("FAULT engine", node=node, answers=answers)
        self.hosts[node].runtime.available = answers

    def fail_disk(self, node: str, *, fails: bool) -> None:
        """Start or stop failing every write to a node's disk with EIO."""
        self.story.tell("FAULT disk errors", node=node, fails=fails)
        disk = self.hosts[node].disk
        disk.fail() if fails else disk.recover()

    def heal(self) -> None:
        """Clear all network faults. Hosts and disks are not affected."""
        self.story.tell("FAULT heal")
        self.network.heal()

    # --- inspection

    def leader(self) -> SimulatedHost | None:
        """Return the manager with the highest term among those that act as leader."""
        leading = [
            (host.daemon.raft.leadership.term, host)
            for host in self.hosts.values()
            if host.daemon is not None
            and host.daemon.raft is not None
            and host.daemon.raft.leadership.is_self
        ]
        return max(leading, key=lambda pair: pair[0])[1] if leading else None

    def stores(self) -> dict[str, Store]:
        """Return the stores of the managers that are up."""
        return {
            name: host.daemon.store
            for name, host in self.hosts.items()
            if host.daemon is not None and host.daemon.store is not None
        }

    def newest_view(self) -> View | None:
        """Return the state of the most advanced manager, or None if none is up."""
        views = (store.view for store in self.stores().values())
        return max(views, key=lambda view: view.index, default=None)

    def running_on(self) -> dict[str, frozenset[str]]:
        """Return node id -> ids of the tasks that are actually running on that node."""
        return {name: host.running() for name, host in self.hosts.items() if name == host.node_id}

    def _is_complete(self) -> bool:
        leader = self.leader()
        if leader is None or leader.daemon is None or leader.daemon.store is None:
            return False
        assert leader.daemon.raft is not None
        nodes = list(leader.daemon.store.view.nodes)
        return set(leader.daemon.raft.members()) == set(self.world.managers) and all(
            node.status.state == NODE_STATE_READY for node in nodes
        )
