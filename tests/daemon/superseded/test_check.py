"""Nodes ask each other about recoveries, over TLS on loopback."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager, closing

import pytest

from swarmpy.core.cluster.recoveries import recoveries_of
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.keys.offline import new_store
from swarmpy.daemon.restore.proof import record_recovery
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.superseded import peers
from swarmpy.daemon.superseded.check import RecoveryCheck
from swarmpy.daemon.superseded.record import FILE_NAME, RecoveryRecord
from swarmpy.pb.dispatcher_pb2 import AbsentNode, OfflinePolicy
from swarmpy.pb.objects_pb2 import Cluster, Node
from swarmpy.pb.recovery_pb2 import RecoveryPeer, SwarmHistory
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.cluster_port import JOIN_PROTOCOL, ClusterPort
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.rpc.transfer_stream import in_background
from swarmpy.security.recovery_proof import verify_attestation
from swarmpy.store.transaction import Transaction
from tests.daemon.superseded.make_golden import GOLDEN_DIR
from tests.daemon.superseded.swarm import CA, OTHER_CA, identity, proof


def free_port(host):
    with socket.create_server((host, 0)) as listener:
        return listener.getsockname()[1]


class Host:
    def __init__(self, name, host, directory):
        self.identity = identity(name, is_manager=name == "a")
        self.peer = RecoveryPeer(id=name, hostname=name, host=host, transfer_port=free_port(host))
        self.directory = directory / name
        self.directory.mkdir()
        self.live_ids = set()
        """The nodes that respond to this host's leader."""
        self.reboot()

    def reboot(self):
        record = RecoveryRecord(LocalDisk(), self.directory)
        self.check = RecoveryCheck(record, lambda: self.identity, SystemClock(), self._ping)

    async def _ping(self, request):
        return request.node_id in self.live_ids

    def follow(self, hosts, *proofs, down=()):
        history = SwarmHistory(proofs=proofs, peers=[host.peer for host in hosts])
        absent = [AbsentNode(id=host.peer.id) for host in down]
        self.check.apply_policy(OfflinePolicy(history=history, absent_nodes=absent))

    def recover(self, *removed, **fields):
        name = self.peer.id
        self.identity = identity(name)
        signed = proof(f"on-{name}", name, removed=[host.peer for host in removed], **fields)
        self.follow([self], signed)
        return signed

    def reasons(self):
        return [fault.reason for fault in self.check.faults()]


@asynccontextmanager
async def answering(*hosts):
    async with AsyncExitStack() as stack:
        for host in hosts:
            address = f"{host.peer.host}:{host.peer.transfer_port}"
            port = TransferPort(lambda host=host: host.identity, address, address)
            await stack.enter_async_context(in_background(port.run()))
            await stack.enter_async_context(in_background(host.check.serve(port)))
        await asyncio.sleep(0)
        yield


@asynccontextmanager
async def managing(host, address=""):
    """Serve a port that knows nothing of recoveries, as in release 0.5."""
    with closing(ClusterPort(lambda: host.identity)) as port:
        port.register(JOIN_PROTOCOL, lambda *_: asyncio.sleep(0), needs_certificate=False)
        port.bind(address or host.peer.raft_address)
        async with in_background(port.run()):
            yield


@pytest.fixture
def hosts(tmp_path):
    hosts = [Host(name, f"127.0.0.{number}", tmp_path) for number, name in enumerate("abc", 1)]
    hosts[0].peer.raft_address = f"127.0.0.1:{free_port('127.0.0.1')}"
    for host in hosts:
        host.follow(hosts)
        host.reboot()
    return hosts


async def test_a_stop_outlasts_a_reboot_with_silent_peers(hosts):
    a, b, _ = hosts
    b.recover(a)
    async with answering(b):
        await a.check.before_start()
    a.reboot()
    await a.check.before_start()
    assert a.check.stopped_by is not None


async def test_a_leader_asks_only_while_a_node_is_down_and_is_then_reported(hosts):
    a, b, _ = hosts
    b.recover(a)
    async with answering(b):
        await a.check.poll(has_leader=True)
        assert a.check.stopped_by is None
        a.follow(hosts, down=[b])
        await a.check.poll(has_leader=True)
        assert a.check.stopped_by is not None
        await a.check.poll(has_leader=False)
    assert b.reasons() == ["SupersededManagerReturned"]


async def test_a_new_ca_and_an_expired_certificate_do_not_hide_a_recovery(hosts):
    a, b, _ = hosts
    signed = b.recover(a)
    b.identity = identity("b", ca=OTHER_CA)
    b.reboot()
    b.follow([b], signed)
    a.identity = identity("a", age_s=365 * 86400)
    async with answering(b):
        await a.check.before_start()
    assert a.check.stopped_by is not None


async def test_a_node_of_another_swarm_gets_no_answer(hosts):
    a, b, _ = hosts
    b.recover(a)
    async with answering(b):
        assert (await peers.ask(b.peer, a.identity, "")).attestations
        assert not (await peers.ask(b.peer, identity("a", ca=OTHER_CA), "")).attestations


async def test_a_worker_follows_the_stop_and_the_override_of_its_manager(hosts):
    a, b, c = hosts
    b.recover(a, c)
    async with answering(b):
        await a.check.before_start()
    async with answering(a):
        await c.check.poll(has_leader=False)
    assert c.check.stopped_by is not None
    a.check.override()
    a.reboot()
    a.follow(hosts)
    async with answering(a, b):
        for host in (a, c):
            await host.check.poll(has_leader=False)
            assert host.check.stopped_by is None
    assert a.reasons() == ["CompetingRecoveries"]


async def test_a_kept_worker_looks_for_the_new_manager_until_it_follows_it(hosts):
    a, b, c = hosts
    signed = b.recover(a, kept_node_ids=["c"], api_address="b:2378")
    async with answering(b):
        await c.check.poll(has_leader=False)
    assert (c.check.stopped_by, c.check.new_managers()) == (None, ["b:2378"])
    c.follow([b, c], signed)
    assert (c.check.stopped_by, c.check.new_managers()) == (None, [])


async def test_competing_recoveries_are_reported_and_stop_nothing(hosts):
    a, b, c = hosts
    b.recover(a, c)
    c.recover(a, b)
    async with answering(b, c):
        for host in (b, c):
            await host.check.poll(has_leader=True)
            assert (host.check.stopped_by, host.reasons()) == (None, ["CompetingRecoveries"])


async def test_an_old_manager_that_does_not_ask_is_reported(hosts):
    a, b, _ = hosts
    b.recover(a)
    await b.check.poll(has_leader=True)
    assert b.reasons() == []
    async with managing(a):
        await b.check.poll(has_leader=True)
    assert b.reasons() == ["CompetingRecoveries"]


async def test_an_older_peer_and_a_hung_one_let_a_manager_start(hosts, monkeypatch):
    a, b, c = hosts
    monkeypatch.setattr(peers, "ANSWER_TIMEOUT_S", 0.2)
    with socket.create_server((c.peer.host, c.peer.transfer_port)):
        async with managing(b, f"{b.peer.host}:{b.peer.transfer_port}"):
            await a.check.before_start()
    assert a.check.stopped_by is None


def test_the_golden_record_stops_its_node_and_its_signatures_verify():
    record = RecoveryRecord(LocalDisk(), GOLDEN_DIR)
    check = RecoveryCheck(record, lambda: identity("a"), SystemClock(), ping_node=None)
    assert check.stopped_by.id == "r2"
    roots_pem = record.history[0].trusted_pem
    signers = [verify_attestation(one, roots_pem).node_id for one in record.stored.attestations]
    assert signers == ["a", "b"]


def test_a_damaged_record_counts_as_empty(tmp_path):
    golden = (GOLDEN_DIR / FILE_NAME).read_bytes()
    (tmp_path / FILE_NAME).write_bytes(golden.replace(b"r1", b"r3", 1))
    assert RecoveryRecord(LocalDisk(), tmp_path).attestations == []


async def recorded(hosts, host, node_id, state=NODE_STATE_READY):
    """Return the recoveries in the state after `host` has restored it as the node `node_id`."""
    store = new_store()
    tx = Transaction(store.view)
    tx.clusters.create(
        Cluster(id="swarm", ca_certificate_pem=CA.ca_certificate_pem, ca_key_pem=CA.ca_key_pem)
    )
    tx.nodes.create(Node(id="a", manager={"raft_address": hosts[0].peer.raft_address}))
    tx.nodes.create(Node(id="b", status={"address": hosts[1].peer.host, "state": state}))
    store.apply(1, tx.entry("first", 0))
    tx = Transaction(store.view)
    if node_id != "a":
        tx.nodes.delete("a")
    settings = Settings(state_dir=host.directory, advertise_address=host.peer.host)
    await asyncio.to_thread(record_recovery, tx, store.view, settings, node_id)
    return recoveries_of(tx.clusters.find("swarm").recoveries)


async def test_a_restore_beside_a_running_manager_has_no_proof(hosts):
    a, b, _ = hosts
    async with managing(a):
        assert await recorded(hosts, b, "new") == []


async def test_the_local_backup_has_no_proof(hosts):
    assert await recorded(hosts, hosts[0], "a") == []


@pytest.mark.parametrize(
    ("index", "state", "expected"),
    [(1, NODE_STATE_READY, "b"), (1, NODE_STATE_DOWN, ""), (2, NODE_STATE_READY, "")],
    ids=["a worker that has just left", "one that left before the backup", "a spare host"],
)
async def test_which_node_a_restoring_host_was(hosts, index, state, expected):
    [recovery] = await recorded(hosts, hosts[index], "new", state)
    assert recovery.former_node_id == expected
