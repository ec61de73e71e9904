"""Chooses the nodes that get the data of a stack's restore."""

from collections.abc import Iterable

from swarmpy.core.model.events import down_node_hint, node_display_name
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.volumes import describe
from swarmpy.core.storage.recovery.volume_restore import choose_node
from swarmpy.core.storage.volumes.move_plan import volumes_with
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Unavailable
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.store.view import View


def choose_nodes(view: View, volumes: Iterable[Volume], now_ms: int) -> dict[str, Node]:
    """Return a node by volume id. Volumes without one get the same if their tasks need that.

    Raises:
        Unavailable: the node of a volume is not ready.
        SwarmPyError: as `choose_node`.
    """
    state = cluster_state(view, now_ms)
    chosen: dict[str, Node] = {}
    for row in volumes:
        node = view.nodes.find(owner_id(row))
        if node is None:
            related = (chosen.get(one.id) for one in volumes_with(row, state, on_any_node=True))
            node = choose_node(row, next(filter(None, related), None), state)
        if not is_ready(node):
            raise Unavailable(
                f"node {node_display_name(node)}, which has {describe(row)}, is not ready",
                remedy=down_node_hint(node, node.id),
            )
        chosen[row.id] = node
    return chosen
