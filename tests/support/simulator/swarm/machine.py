"""The fakes and the identity of a simulated node, on which its daemon runs."""

import asyncio
from pathlib import Path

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
from tests.support.simulator.volumes.fence import FakeFence, MemoryLeasePort
from tests.support.simulator.world import World

CLUSTER_ID = "simulated"
STATE_DIR = Path("/var/lib/swarmpy")
RAFT_PORT = 4242
API_PORT = 4243
SYNC_S = 0.002
"""Duration of a sync on a healthy disk."""


class Machine:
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
        self._world = world
        self.disk.make_dir(STATE_DIR)
        world.network.add_host(name)

    @property
    def is_manager(self) -> bool:
        return self.name in self._world.managers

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
