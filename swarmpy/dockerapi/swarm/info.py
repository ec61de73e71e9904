"""The Swarm field of /info."""

from typing import Any

from swarmpy.client.client import Client


async def swarm_info(client: Client, node_id: str) -> dict[str, Any]:
    nodes = len((await client.nodes()).nodes)
    return {"NodeID": node_id, "LocalNodeState": "active", "ControlAvailable": True, "Nodes": nodes}
