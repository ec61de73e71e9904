"""`kubectl uncordon`: mark nodes as schedulable."""

from swarmpy import SyncClient
from swarmpy.cli.kubectl.nodes import node_verb
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE


def _uncordon(client: SyncClient, node: Node) -> str:
    if node.spec.availability == AVAILABILITY_ACTIVE:
        return "already uncordoned"
    client.update_node(node.id, availability=AVAILABILITY_ACTIVE)
    return "uncordoned"


app = node_verb("Mark nodes as schedulable.", _uncordon)
