"""A node reserves and releases addresses for its own standalone containers."""

import pytest

from swarmpy.errors import InUse, InvalidInput, NotFound, PermissionDenied, WrongState
from swarmpy.manager.dispatcher.attachments import Attachments, remove_attachments
from swarmpy.pb.dispatcher_pb2 import AttachNetworkRequest, DetachNetworkRequest
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER
from swarmpy.rpc.peer import Peer


@pytest.fixture
async def attach(swarm):
    for node_id in ("w1", "w2"):
        await swarm.connect(node_id)

    def create(tx):
        for name in ("open", "closed"):
            spec = NetworkSpec(name=name, attachable=name == "open")
            tx.networks.create(Network(id=f"id-{name}", spec=spec, subnet="10.9.0.0/29"))

    await swarm.ctx.write(create)

    async def attach(name, network="open", address=""):
        request = AttachNetworkRequest(
            name=f"attachment-{name}", network=network, address=address, owner=name
        )
        return (await Attachments(swarm.ctx).attach_network(peer(swarm, "w1"), request)).address

    return attach


def peer(swarm, node_id):
    return Peer(node_id, NODE_ROLE_WORKER, swarm.ctx.store.view.cluster.id)


def kept(swarm):
    return [row.spec.name for row in swarm.ctx.store.view.services if not row.removing]


async def test_each_attachment_gets_its_own_address(attach):
    assert await attach("a", address="10.9.0.4") == "10.9.0.4"
    addresses = [await attach(name) for name in "bbcde"]
    assert addresses == [f"10.9.0.{number}" for number in (5, 5, 3, 2, 1)]
    with pytest.raises(InUse, match="no free address"):
        await attach("f")


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"network": "closed"}, WrongState),
        ({"network": "absent"}, NotFound),
        ({"address": "10.9.0.6"}, InvalidInput),
        ({"address": "10.9.1.1"}, InvalidInput),
        ({"address": "x"}, InvalidInput),
    ],
)
async def test_a_refused_request_creates_nothing(swarm, attach, fields, error):
    with pytest.raises(error):
        await attach("a", **fields)
    assert kept(swarm) == []


async def test_only_its_own_node_removes_an_attachment(swarm, attach):
    await attach("a")
    request = DetachNetworkRequest(name="attachment-a")
    with pytest.raises(PermissionDenied):
        await Attachments(swarm.ctx).detach_network(peer(swarm, "w2"), request)
    assert kept(swarm) == ["attachment-a"]
    await Attachments(swarm.ctx).detach_network(peer(swarm, "w1"), request)
    assert kept(swarm) == []


async def test_attachments_are_removed_with_their_node(swarm, attach):
    await attach("a")
    await swarm.ctx.write(lambda tx: remove_attachments(tx, "w2"))
    assert kept(swarm) == ["attachment-a"]
    await swarm.ctx.write(lambda tx: remove_attachments(tx, "w1"))
    assert kept(swarm) == []
