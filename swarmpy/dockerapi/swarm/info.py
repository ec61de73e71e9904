"""The Swarm field of /info."""

from swarmpy.client.client import Client
from swarmpy.dockerapi.swarm.cluster import cluster_info
from swarmpy.dockerapi.swarm.schema import Json


async def swarm_info(client: Client, node_id: str) -> Json:
    """Return what a manager reports. Raises PermissionDenied unless the caller administers it."""
    nodes, cluster = (await client.nodes()).nodes, await client.cluster()
    managers = [node for node in nodes if node.HasField("manager")]
    return {
        "NodeID": node_id,
        "NodeAddr": next((node.status.address for node in nodes if node.id == node_id), ""),
        "LocalNodeState": "active",
        "ControlAvailable": True,
        "Error": "",
        "RemoteManagers": [
            {"NodeID": node.id, "Addr": node.manager.raft_address} for node in managers
        ],
        "Nodes": len(nodes),
        "Managers": len(managers),
        "Cluster": cluster_info(cluster),
    }
