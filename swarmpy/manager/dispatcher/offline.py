"""Computes what each node must know in advance for a time without a leader."""

from collections.abc import Iterable, Sequence
from itertools import chain, islice

from swarmpy.core.cluster.recoveries import PEERS_MAX, peer_of
from swarmpy.core.container.logs.retention import log_retention_s
from swarmpy.core.container.restarts.offline_start import stores_secrets
from swarmpy.core.model.node import is_down
from swarmpy.core.model.task import is_live, should_run
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.pb.dispatcher_pb2 import AbsentNode, OfflinePolicy
from swarmpy.pb.recovery_pb2 import SwarmHistory
from swarmpy.store.view import View


def absent_nodes(view: View, node_ids: Iterable[str]) -> list[AbsentNode]:
    """Return those of the nodes that are down, each with the tasks that still wait for it."""
    return [
        AbsentNode(
            id=node.id,
            version=node.version,
            task_ids=sorted(
                task.id
                for task in view.tasks.by("node_id", node.id)
                if should_run(task) and is_live(task)
            ),
        )
        for node in filter(None, map(view.nodes.find, sorted(node_ids)))
        if is_down(node)
    ]


def swarm_history(view: View) -> SwarmHistory:
    """Return the swarm's recoveries, and the nodes to ask about a later one."""
    workers = (node for node in view.nodes if not node.HasField("manager"))
    nodes = islice(chain(view.nodes.by("manager", "yes"), workers), PEERS_MAX)
    return SwarmHistory(
        proofs=[proof for cluster in view.clusters for proof in cluster.recoveries],
        peers=map(peer_of, nodes),
    )


def offline_policy(
    view: View, node_id: str, absent: Sequence[AbsentNode], history: SwarmHistory
) -> OfflinePolicy:
    node = view.nodes.find(node_id)
    may_store = node is not None and stores_secrets(cluster_settings(view), node)
    managers = [one.id for one in view.nodes.by("manager", "yes")]
    is_needed = node_id in managers and len(managers) <= 2
    return OfflinePolicy(
        stores_secrets=may_store,
        absent_nodes=absent,
        is_needed_for_quorum=is_needed,
        history=history,
        log_retention_s=log_retention_s(cluster_settings(view)),
    )
