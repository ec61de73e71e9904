"""The nftables data plane: the kernel forwards service traffic without a userspace proxy."""

from swarmpy.dataplane.nftables.router import NftablesRouter

__all__ = ["NftablesRouter"]
