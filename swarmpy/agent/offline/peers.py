"""Asks the other nodes by gossip whether this node's stopped tasks have been replaced.

The leader tells every node which tasks still wait for each node that is down. A node without a
leader announces a question for each task that it would start, and any node that knows better
announces an answer. Both are endpoints without an address, which no router uses.
"""

from collections.abc import Iterable
from typing import Final

from swarmpy.core.container.restarts.offline_start import is_replaced
from swarmpy.pb.dispatcher_pb2 import OfflinePolicy
from swarmpy.pb.gossip_pb2 import GOSSIP_HEALTH_STARTING, GossipEndpoint
from swarmpy.pb.objects_pb2 import Task

QUESTIONS: Final = "stopped-tasks"
ANSWERS: Final = "replaced-tasks"


def questions(tasks: Iterable[Task]) -> list[GossipEndpoint]:
    return [_endpoint(QUESTIONS, task.id, str(task.version)) for task in tasks]


def answers(
    node_id: str, policy: OfflinePolicy, endpoints: Iterable[GossipEndpoint]
) -> list[GossipEndpoint]:
    absent = {node.id: node for node in policy.absent_nodes}
    return [
        _endpoint(ANSWERS, f"{node_id}/{one.task_id}", one.task_id)
        for one in (endpoints if absent else ())
        if one.network_id == QUESTIONS
        and one.owner_id in absent
        and one.name.isdecimal()
        and is_replaced(one.task_id, int(one.name), absent[one.owner_id])
    ]


def replaced_ids(endpoints: Iterable[GossipEndpoint]) -> set[str]:
    return {one.name for one in endpoints if one.network_id == ANSWERS}


def _endpoint(kind: str, key: str, value: str) -> GossipEndpoint:
    return GossipEndpoint(network_id=kind, task_id=key, name=value, health=GOSSIP_HEALTH_STARTING)
