"""A fake overlay that keeps the installed networks in memory instead of in the kernel."""

from collections.abc import Collection, Mapping

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.interfaces import Bridge
from swarmpy.pb.objects_pb2 import NodeSubnet

MTU_BYTES = 1450
PUBLIC_KEY = bytes(range(32))


class FakeOverlay:
    """Implements `interfaces.Overlay` for one host. Its state survives agent restarts."""

    def __init__(self, unable: str = "") -> None:
        self._unsupported_reason = unable
        self.around: list[NodeSubnet] = []
        """Subnets that the host has routes to. Set by tests."""
        self.networks: dict[str, OverlayNetwork] = {}
        """The installed networks by id."""
        self.refused: dict[str, str] = {}
        """Network id -> reason why it cannot be created. Set by tests."""
        self.deaf: set[str] = set()
        """Data-path addresses of nodes that encrypted traffic cannot reach. Set by tests."""
        self.tunnels_task_ports = False
        """Set by tests."""
        self.task_ports: TaskPorts | None = None
        """The most recently installed task ports."""

    @property
    def unable(self) -> str:
        return self._unsupported_reason

    @property
    def encryption(self) -> str:
        return "" if self._unsupported_reason else "nothing at all"

    @property
    def public_key(self) -> bytes:
        return b"" if self._unsupported_reason else PUBLIC_KEY

    async def subnets(self) -> Collection[NodeSubnet]:
        return self.around

    async def found(self) -> Collection[OverlayNetwork]:
        return list(self.networks.values())

    async def try_tunnel(self) -> Mapping[str, float | None]:
        nodes = {node for network in self.networks.values() for node in network.keys}
        return {node: None if node in self.deaf else 0.001 for node in nodes}

    async def install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool = False
    ) -> Mapping[str, Bridge | str]:
        if self._unsupported_reason:
            return {}
        wanted = {one.network_id: one for one in networks if one.network_id not in self.refused}
        kept = self.networks if keep_others else {}
        self.networks = {**kept, **wanted}
        results: dict[str, Bridge | str] = {
            one.network_id: Bridge(f"swb{one.vxlan_id}", one.mtu_bytes or MTU_BYTES)
            for one in wanted.values()
        }
        return results | {
            one.network_id: self.refused[one.network_id]
            for one in networks
            if one.network_id in self.refused
        }

    async def claim_task_ports(self, address: str) -> bool:
        return self.tunnels_task_ports

    async def install_task_ports(self, ports: TaskPorts, *, repair: bool = False) -> str:
        self.task_ports = ports
        return ""

    def release_task_ports(self) -> None:
        """There is nothing to release."""
