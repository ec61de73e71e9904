"""One host of a simulated swarm, and the daemon that runs on it.

The disk, its keys, the clock and the containers survive a daemon restart. Connections, the
in-memory store and the daemon's asyncio tasks do not.
"""

import asyncio

from swarmpy.interfaces import PathProber
from swarmpy.pb.objects_pb2 import ManagerStatus, NodeFault, Task
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.rpc.peer import Peer
from swarmpy.security.data_keys import DataKeys
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.data_plane import FakeDataPlane
from tests.support.fakes.faulty_disk import FaultyDisk
from tests.support.fakes.ingress import FakeIngress
from tests.support.fakes.overlay import FakeOverlay
from tests.support.fakes.runtime.backups import FakeBackupEngine
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.sender import FakeSender
from tests.support.simulator.story import bug_in
from tests.support.simulator.swarm.simulated_daemon import (
    API_PORT,
    CLUSTER_ID,
    RAFT_PORT,
    STATE_DIR,
    Daemon,
)
from tests.support.simulator.volumes.fence import FakeFence, MemoryLeasePort
from tests.support.simulator.world import World

RESTART_S = 5.0
"""Delay before restarting a daemon that exited, like systemd's RestartSec."""
DEATH_S = 60.0
"""Time allowed for a cancelled daemon to exit."""
SYNC_S = 0.002
"""Duration of a sync on a healthy disk."""


class SimulatedHost:
    """A node. Its name is also its id, hostname and address, which keeps traces readable."""

    def __init__(self, world: World, name: str, node_id: str = "") -> None:
        """With `node_id`, it is a second host with that node's identity."""
        self.name = self.address = name
        self.node_id = node_id or name
        self.missing_addresses: list[str] = []
        self.clock = VirtualClock(asyncio.get_running_loop())
        self.disk = FaultyDisk(world.rng(f"{name}/disk"), self.clock, SYNC_S)
        rng = world.rng(f"{name}/sealing")
        self.encryption = Encryption(CLUSTER_ID, DataKeys.create(rng), rng)
        self.runtime = FakeRuntime(self.node_id, self.clock)
        self.runtime.on_start = self._check_start
        directories = self.runtime.volume_data.directories
        self.backup_engine = FakeBackupEngine(world.repositories, directories, self.clock, name)
        self.fence = FakeFence(self.runtime, self.clock)
        self.sender = FakeSender(world.inboxes, self.clock)
        self.lease_port = MemoryLeasePort(world.network, name, world.lease_ports.get)
        self.lease_port.node_id = self.node_id
        world.lease_ports[name] = self.lease_port
        self.data_plane = FakeDataPlane()
        self.loopback_proxy = FakeDataPlane()
        self.overlay = FakeOverlay()
        self.ingress: FakeIngress | None = None
        """Tests set it before the daemon starts, to give the node a router."""
        self.path_prober: PathProber | None = None
        """Likewise, to have the node probe its paths."""
        self.faults: list[NodeFault] = []
        """What the node reports about its host."""
        self.daemon: Daemon | None = None
        """Set while the daemon is running."""
        self._world = world
        self._boots = 0
        self._supervisor: asyncio.Task[None] | None = None
        self.disk.make_dir(STATE_DIR)
        world.network.add_host(name)

    @property
    def is_manager(self) -> bool:
        return self.name in self._world.managers

    @property
    def is_up(self) -> bool:
        return self._supervisor is not None

    def manager_status(self) -> ManagerStatus | None:
        """Return its manager addresses, or None for a worker."""
        if not self.is_manager:
            return None
        return ManagerStatus(
            raft_address=f"{self.name}:{RAFT_PORT}", api_address=f"{self.name}:{API_PORT}"
        )

    def running(self) -> frozenset[str]:
        """Return the ids of the tasks whose containers run here."""
        return self.runtime.running()

    def identity(self) -> Peer:
        """Return the identity that its certificate would contain."""
        role = NODE_ROLE_MANAGER if self.is_manager else NODE_ROLE_WORKER
        return Peer(self.node_id, role, CLUSTER_ID)

    def _check_start(self, task: Task) -> None:
        running = (self.runtime.made[task_id] for task_id in sorted(self.running()))
        self._world.invariants.starting(self.name, task, running)

    # --- power

    def boot(self, *, found: bool = False) -> None:
        """Power on and run the daemon. With `found`, bootstrap a single-manager swarm."""
        assert self._supervisor is None, f"{self.name} is up"
        self._world.network.restart(self.name)
        self.disk.switch_on()
        self.runtime.available = True
        self._supervisor = asyncio.get_running_loop().create_task(
            self._supervise_daemon(found=found)
        )

    async def cut_power(self) -> None:
        """Power off: unsynced data is lost, containers die, and peers are not notified."""
        self._world.network.crash(self.name)
        self.disk.switch_off()
        self.runtime.crash()
        self.fence.crash()
        self.overlay.networks.clear()
        self.runtime.available = False
        await self._stop_supervisor()

    async def stop_daemon(self) -> None:
        """Stop only the daemon. Connections are refused and containers keep running."""
        self._world.network.hang_up(self.name)
        await self._stop_supervisor()

    async def _stop_supervisor(self) -> None:
        assert self._supervisor is not None, f"{self.name} is down"
        supervisor, self._supervisor = self._supervisor, None
        supervisor.cancel()
        _, alive = await asyncio.wait([supervisor], timeout=DEATH_S)
        if alive:
            self._world.story.blame(f"{self.name}: the daemon did not exit after cancellation")

    # --- the daemon

    async def _supervise_daemon(self, *, found: bool) -> None:
        """Run the daemon and restart it whenever it exits."""
        current = asyncio.current_task()
        # If a child fails during cancellation, TaskGroup raises only that failure.
        while self._supervisor is current:
            self._boots += 1
            try:
                daemon = Daemon(self, self._world, self._boots)
                self.daemon = daemon
                await daemon.run(found=found)
            except Exception as error:  # noqa: BLE001 - simulates a process boundary
                self._record_exit(error)
            finally:
                self.daemon = None
            self._world.network.hang_up(self.name)
            if self._supervisor is current:
                await asyncio.sleep(RESTART_S)

    def _record_exit(self, error: Exception) -> None:
        self._world.story.tell("daemon_died", node=self.name, why=str(error))
        bug = bug_in(error)
        # Exiting on a disk error is correct, because the in-memory state may be wrong.
        if bug is not None and not isinstance(bug, OSError):
            self._world.story.blame_error(f"the daemon of {self.name} crashed", bug)
