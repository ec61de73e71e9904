"""The swarm's networks."""

from typing import Any

from swarmpy.client.client import Client
from swarmpy.dockerapi.errors import DockerError


async def list_networks(
    client: Client, filters: dict[str, list[str]], api_version: tuple[int, int]
) -> list[dict[str, Any]]:
    return []


async def inspect_network(client: Client, name: str, version: tuple[int, int]) -> dict[str, Any]:
    raise DockerError(404, f"network {name} not found")


async def create_network(client: Client, body: dict[str, Any]) -> dict[str, Any]:
    raise DockerError(501, "swarm networks are not implemented")


async def remove_network(client: Client, name: str) -> None:
    raise DockerError(501, "swarm networks are not implemented")
