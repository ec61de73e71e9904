"""A data plane of IPVS services, with the mesh router behind it, as behind kernel rules."""

from __future__ import annotations

from collections.abc import Callable

from swarmpy.dataplane.ipvs.kernel import IpvsKernel
from swarmpy.dataplane.ipvs.services import IN_TURN
from swarmpy.dataplane.mesh.router import MeshRouter
from swarmpy.dataplane.nftables.router import NftablesRouter
from swarmpy.interfaces import Clock


class IpvsRouter(NftablesRouter):
    """Differs in what it writes to. Network policies need kernel rules."""

    keeps_policies = False

    def __init__(
        self,
        mesh: MeshRouter,
        clock: Clock,
        published_address: str = "",
        on_close: Callable[[], None] = lambda: None,
        scheduler: str = IN_TURN,
    ) -> None:
        """`scheduler` is the kernel's name of one: which task gets a connection."""
        super().__init__(mesh, clock, published_address, on_close)
        self._scheduler = scheduler

    def _open(self) -> IpvsKernel:
        return IpvsKernel(self._published_address, self._scheduler)
