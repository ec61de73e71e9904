"""The cluster keeps a bounded list of removed nodes."""

from swarmpy.core.cluster.keyring import first_ring
from swarmpy.manager.removal import REMOVED_MAX, record_node_removal
from swarmpy.pb.objects_pb2 import Cluster


def test_the_most_recent_removals_are_kept_once_each_in_order() -> None:
    cluster = Cluster(gossip_keys=first_ring(bytes(32), 0))
    for number in range(REMOVED_MAX + 5):
        record_node_removal(cluster, f"n{number}")
    record_node_removal(cluster, "n99")
    assert len(cluster.removed_node_ids) == len(set(cluster.removed_node_ids)) == REMOVED_MAX
    assert list(cluster.removed_node_ids[-2:]) == [f"n{REMOVED_MAX + 4}", "n99"]
    assert cluster.removed_node_ids[0] == "n5"


def test_a_swarm_without_gossip_keys_marks_no_key_as_compromised() -> None:
    cluster = Cluster()
    record_node_removal(cluster, "n1")
    assert not cluster.gossip_keys.distrusted_id
