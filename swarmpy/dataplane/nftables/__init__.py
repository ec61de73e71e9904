"""The nftables data plane: the kernel forwards service traffic without a userspace proxy."""
