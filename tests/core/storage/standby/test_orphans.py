import pytest

from swarmpy.core.storage.standby.leftovers import classify_pool
from swarmpy.pb.objects_pb2 import Node, NodeStatus, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.standby_pb2 import StandbyStatus
from swarmpy.pb.storage_pb2 import StoredPool
from swarmpy.pb.types_pb2 import NODE_STATE_READY

NODES = {key: Node(id=key, status=NodeStatus(state=NODE_STATE_READY)) for key in ("here", "other")}
STANDBY_HERE = StandbyStatus(node_id="here", pool_node_ids=["here"])


@pytest.mark.parametrize(
    ("pool", "volume", "kept_for"),
    [
        ({}, None, ""),
        ({"engine_volumes": ["data"]}, None, ""),
        ({"containers": ["psql"]}, None, "container psql"),
        ({}, {}, ""),
        ({}, {"standby": STANDBY_HERE}, ""),  # the host has joined again, and has a new pool
        ({"owner_node_id": "here"}, {"standby": STANDBY_HERE}, "uses it"),
        ({"owner_node_id": ""}, {"standby": STANDBY_HERE}, "uses it"),
        ({}, {"node_ids": ["lost"]}, "only data"),
        ({}, {"missing": "it was deleted"}, "only data"),
        ({}, {"node_ids": ["lost"], "removing": True}, ""),
        ({"engine_volumes": ["data"]}, {"candidate_node_ids": ["here"]}, "can be attached"),
        ({"engine_volumes": ["data"]}, {"id": "later", "node_ids": ["here"]}, "can be attached"),
    ],
)
def test_which_pools_are_orphaned(pool, volume, kept_for):
    found = StoredPool(**{"volume_id": "v", "node_id": "here", "owner_node_id": "former", **pool})
    healthy = {"id": "v", "spec": VolumeSpec(name="data"), "node_ids": ["other"], "identity": "v:1"}
    classify_pool(found, [] if volume is None else [Volume(**healthy | volume)], NODES)
    assert found.orphaned == (not kept_for)
    assert kept_for in found.kept_for
