import pytest

from swarmpy.core.cluster.settings import merge_settings
from swarmpy.core.validation.stack import validate_cluster_settings
from swarmpy.errors import InvalidInput
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.pb.types_pb2 import RebalancePolicy


def test_merging_replaces_set_fields_and_keeps_the_rest() -> None:
    spec = ClusterSpec(
        heartbeat_s=2,
        address_pools=["10.1.0.0/16", "10.2.0.0/16"],
        rebalance=RebalancePolicy(automatic=True, moves_at_once=3),
    )
    merge_settings(spec, ClusterSpec(address_pools=["10.3.0.0/16"], rebalance=RebalancePolicy()))
    assert spec == ClusterSpec(
        heartbeat_s=2, address_pools=["10.3.0.0/16"], rebalance=RebalancePolicy()
    )


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (ClusterSpec(gossip_profile="fast"), "expected one of default, lan, wan"),
        (ClusterSpec(heartbeat_s=0.01), "heartbeat_s: is 0.01, expected 0.5 to 60"),
        (ClusterSpec(node_certificate_ttl_s=60), "node_certificate_ttl_s: is 60"),
        (ClusterSpec(task_history=5000), "task_history: is 5000"),
        (ClusterSpec(address_pools=["10.0.0.1/8"]), r"address_pools\[0\]: is '10.0.0.1/8'"),
        (ClusterSpec(address_pools=["10.0.0.0/30"]), "the size of one network"),
        (ClusterSpec(address_pools=["10.0.0.0/8", "10.1.0.0/16"]), "pools that do not overlap"),
    ],
)
def test_invalid_settings_are_reported(settings: ClusterSpec, message: str) -> None:
    with pytest.raises(InvalidInput, match=message):
        validate_cluster_settings(settings)


def test_valid_settings_are_accepted() -> None:
    validate_cluster_settings(ClusterSpec())
    pools = ["10.1.0.0/16", "10.2.0.0/24"]
    validate_cluster_settings(ClusterSpec(address_pools=pools, heartbeat_s=5, task_history=1))
