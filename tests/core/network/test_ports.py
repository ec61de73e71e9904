"""Which managers' ports a node must reach."""

import pytest

from swarmpy.core.network.ports import probe_targets
from swarmpy.pb.objects_pb2 import ManagerStatus, Node


def manager(name: str) -> Node:
    status = ManagerStatus(raft_address=f"{name}:2377", api_address=f"{name}:4243")
    return Node(id=name, manager=status)


NODES = [manager("m1"), manager("m2"), Node(id="w1"), Node(id="w2")]


@pytest.mark.parametrize(
    ("node", "expected"),
    [
        (NODES[0], ["m2:4243", "m2:2377"]),
        (NODES[2], ["m1:4243", "m2:4243"]),
    ],
    ids=["a manager reaches the others' ports", "a worker calls all managers"],
)
def test_ports_to_reach(node: Node, expected: list[str]) -> None:
    assert [target.address for target in probe_targets(node, NODES)] == expected
