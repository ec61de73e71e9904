"""The IPVS data plane. Like the nftables one, it has the mesh router as a fallback."""

from collections.abc import Callable

from swarmpy.dataplane.ipvs.kernel import IpvsKernel
from swarmpy.dataplane.ipvs.services import ROUND_ROBIN
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.interfaces import Clock, DataPlane


class IpvsRouter(NftablesRouter):
    """Programs IPVS instead of nftables. It does not enforce network policies."""

    enforces_policies = False

    def __init__(
        self,
        mesh: DataPlane,
        clock: Clock,
        published_address: str = "",
        on_close: Callable[[], None] = lambda: None,
        scheduler: str = ROUND_ROBIN,
    ) -> None:
        """`scheduler` is the kernel's name of an IPVS scheduler, such as "wrr"."""
        super().__init__(mesh, clock, published_address, on_close)
        self._scheduler = scheduler

    def _open(self) -> IpvsKernel:
        return IpvsKernel(self._published_address, self._scheduler)
