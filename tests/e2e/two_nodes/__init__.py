"""Two complete nodes in one QEMU guest, whose kernel has IPVS, WireGuard and cgroup v2."""
