"""Userspace WireGuard for kernels without it. It runs as a process that outlives the daemon."""
