"""The `Overlay` implementation for nodes without overlays: each network is an engine bridge."""

import asyncio
from collections.abc import Collection, Mapping

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.dataplane.overlay.lan import read_subnets
from swarmpy.interfaces import Bridge
from swarmpy.pb.objects_pb2 import NodeSubnet


class EngineBridges:
    """For nodes that share an engine on one host, and for nodes that cannot create overlays."""

    def __init__(self, unable: str = "") -> None:
        self._unable = unable

    @property
    def unable(self) -> str:
        return self._unable

    @property
    def encryption(self) -> str:
        return ""

    @property
    def public_key(self) -> bytes:
        return b""

    async def subnets(self) -> Collection[NodeSubnet]:
        return await asyncio.to_thread(read_subnets)

    async def found(self) -> Collection[OverlayNetwork]:
        return ()

    async def try_tunnel(self) -> Mapping[str, float | None]:
        return {}

    async def install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool = False
    ) -> Mapping[str, Bridge | str]:
        return {}

    async def claim_task_ports(self, address: str) -> bool:
        return False

    async def install_task_ports(self, ports: TaskPorts, *, repair: bool = False) -> str:
        return "this node has no tunnels"

    def release_task_ports(self) -> None:
        """There is nothing to release."""
