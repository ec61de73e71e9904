"""The IPVS data plane, for kernels without nftables."""

from swarmpy.dataplane.ipvs.router import IpvsRouter

__all__ = ["IpvsRouter"]
