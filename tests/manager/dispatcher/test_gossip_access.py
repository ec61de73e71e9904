from swarmpy.manager.dispatcher.gossip_access import ADDRESSES_MAX, seed_addresses
from swarmpy.pb.objects_pb2 import ManagerStatus, Node, NodeStatus
from swarmpy.store.view import View


def test_a_node_gets_a_few_seed_addresses_with_managers_first() -> None:
    view = View()
    for number in range(20):
        node = Node(id=f"n{number}", status=NodeStatus(gossip_address=f"n{number}:7947"))
        if number in {12, 15}:
            node.manager.CopyFrom(ManagerStatus())
        view.nodes.put(node.id, node)
    view.nodes.put("silent", Node(id="silent"))
    assert seed_addresses("n0", view)[:3] == ["n12:7947", "n15:7947", "n1:7947"]
    assert len(seed_addresses("n0", view)) == ADDRESSES_MAX
    assert "n12:7947" not in seed_addresses("n12", view)
