"""Test helpers for a single manager without Raft, a network or real time."""

import random
from collections.abc import Iterable
from typing import Any

from swarmpy.core.cluster.capabilities import CAPABILITIES
from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.interfaces import Clock
from swarmpy.manager.api.nodes import Nodes
from swarmpy.manager.bootstrap import bootstrap_cluster
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.dispatcher_pb2 import Hello
from swarmpy.pb.objects_pb2 import ManagerStatus, NodeDescription
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER
from swarmpy.rpc.peer import Peer
from swarmpy.security.certificates import Authority
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.stopped_clock import EPOCH_S, StoppedClock
from tests.support.fakes.neighbours import FakeGossip, FakeNeighbours

AUTHORITY = Authority.create("c1", EPOCH_S)
"""Created once, because it is the slowest part of the setup."""
LEADER = "m1"
GOSSIP_KEY = bytes(range(32))


def this_version() -> dict[str, Any]:
    """Return the fields with which a node of this version joins and describes itself."""
    return {"protocols": to_wire(SUPPORTED), "capabilities": sorted(CAPABILITIES)}


def hello(hostname: str, *, manager: bool = False) -> Hello:
    message = Hello(
        description=NodeDescription(hostname=hostname, **this_version()),
        address=hostname,
        gossip_address=f"{hostname}:7947",
    )
    if manager:
        message.manager.CopyFrom(
            ManagerStatus(raft_address=f"{hostname}:2377", api_address=f"{hostname}:2378")
        )
    return message


def worker(node_id: str) -> Peer:
    return Peer(node_id, NODE_ROLE_WORKER, "c1")


def manager_peer(node_id: str) -> Peer:
    return Peer(node_id, NODE_ROLE_MANAGER, "c1")


def new_store(clock: Clock, seed: int = 1, *, guarded: bool = True) -> Store:
    return Store(clock, IdSource(random.Random(seed)), guarded=guarded)


async def leader_context(
    clock: StoppedClock | None = None,
    quorum: FakeQuorum | None = None,
    settings: ManagerSettings | None = None,
    *,
    guarded: bool = True,
) -> ManagerContext:
    """Return the context of m1, the leader of a one-node swarm."""
    clock = clock or StoppedClock()
    quorum = quorum or FakeQuorum()
    store = new_store(clock, guarded=guarded)
    consensus = quorum.member(LEADER, store)
    store.connect(consensus.propose)
    quorum.set_leader(LEADER)
    rng = random.Random(2)
    await bootstrap_cluster(
        store,
        AUTHORITY,
        cluster_id="c1",
        node_id=LEADER,
        hello=hello(LEADER, manager=True),
        gossip_key=GOSSIP_KEY,
        now_ms=int(clock.now() * 1000),
    )
    neighbours = FakeNeighbours(FakeGossip(clock), LEADER, f"{LEADER}:7947")
    settings = settings or ManagerSettings()
    return ManagerContext(store, consensus, clock, IdSource(rng), rng, neighbours, settings)


async def put(store: Store, **rows: Iterable[Any]) -> None:
    """Store objects without validation: `put(store, nodes=[...], tasks=[...])`."""
    async with store.update() as tx:
        for table, objects in rows.items():
            for row in objects:
                getattr(tx, table).create(row)


class Sent:
    """A `send` function that records the messages of a handler."""

    def __init__(self) -> None:
        self.messages: list[Any] = []

    async def __call__(self, message: Any) -> None:
        copy = type(message)()
        copy.CopyFrom(message)
        self.messages.append(copy)


def nodes_api(ctx: ManagerContext) -> Nodes:
    """Return the node API handlers of a leader."""
    leader_state = LeaderState(ctx, controllers=())
    return Nodes(ctx, lambda: leader_state)
