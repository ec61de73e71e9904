"""A copy of the swarm does not stop the original, which reports it."""

from contextlib import closing

import pytest

from swarmpy.daemon.superseded import check
from swarmpy.gossip.streams import PROTOCOL as GOSSIP_PROTOCOL
from swarmpy.pb.recovery_pb2 import ForeignMember
from swarmpy.rpc.cluster_port import ClusterPort
from swarmpy.rpc.transfer_stream import in_background
from tests.daemon.superseded.swarm import identity, proof
from tests.daemon.superseded.test_check import answering, free_port, hosts  # noqa: F401


def restore_clone(original, host):
    """Restore the swarm on `host`, which has a copy of the disk of `original`."""
    host.identity = identity(original.peer.id)
    host.follow([host], proof("on-clone", original.peer.id, host=host.peer.host))


async def test_a_proof_counts_only_once_its_signer_no_longer_responds(hosts):  # noqa: F811
    a, b, c = hosts
    restore_clone(b, c)
    a.follow(hosts, down=[c])
    a.live_ids = {"b"}
    async with answering(c):
        await a.check.before_start()
        await a.check.poll(has_leader=True)
        assert a.check.stopped_by is None
        [fault] = a.check.faults()
        assert (fault.reason, c.peer.host in fault.remedy) == ("CopyOfSwarm", True)
        a.live_ids = set()
        await a.check.poll(has_leader=True)
    assert a.check.stopped_by is not None


async def test_the_original_does_not_pass_on_the_proof_of_its_clone(hosts):  # noqa: F811
    a, b, c = hosts
    restore_clone(b, c)
    async with answering(c):
        await b.check.poll(has_leader=False)
    async with answering(b):
        await a.check.before_start()
    assert a.check.stopped_by is None


async def test_a_relayed_proof_counts_although_the_relay_is_live(hosts):  # noqa: F811
    a, b, c = hosts
    b.recover(a, c)
    async with answering(b):
        await c.check.poll(has_leader=False)
    a.live_ids = {"c"}
    async with answering(c):
        await a.check.before_start()
    assert a.check.stopped_by is not None


async def test_an_override_counts_although_its_signer_is_live(hosts):  # noqa: F811
    a, b, c = hosts
    c.identity, c.live_ids = identity("c"), {"a"}
    b.recover(a, c)
    async with answering(b):
        await a.check.before_start()
    a.check.override()
    async with answering(a, b):
        await c.check.before_start()
    assert c.check.stopped_by is None


@pytest.mark.parametrize(
    ("node_id", "is_manager", "expected"),
    [("copy", True, ["CopyOfSwarm"]), ("copy", False, []), ("other", True, [])],
    ids=["a manager", "a worker", "another node at that address"],
)
async def test_a_worker_reports_a_foreign_member_while_it_runs_as_a_manager(
    hosts,  # noqa: F811
    monkeypatch,
    node_id,
    is_manager,
    expected,
):
    _, b, _ = hosts
    address, copy = f"127.0.0.4:{free_port('127.0.0.4')}", identity(node_id, is_manager=is_manager)
    b.check.foreign_members = [ForeignMember(node_id="copy", address=address)]

    async def close(transport, _peer):
        transport.close()

    with closing(ClusterPort(lambda: copy)) as port:
        port.register(GOSSIP_PROTOCOL, close)
        port.bind(address)
        async with in_background(port.run()):
            await b.check.poll(has_leader=True)
            assert b.reasons() == expected
            monkeypatch.setattr(check, "REPORT_S", 0)
            await b.check.poll(has_leader=True)
    monkeypatch.undo()
    await b.check.poll(has_leader=True)
    assert b.reasons() == []
