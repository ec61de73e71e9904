"""`kubectl cordon`: mark nodes as unschedulable."""

from swarmpy import SyncClient
from swarmpy.cli.kubectl.nodes import node_verb
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE


def _cordon(client: SyncClient, node: Node) -> str:
    if node.spec.availability != AVAILABILITY_ACTIVE:
        return "already cordoned"
    client.update_node(node.id, availability=AVAILABILITY_PAUSE)
    return "cordoned"


app = node_verb("Mark nodes as unschedulable. Their existing pods keep running.", _cordon)
