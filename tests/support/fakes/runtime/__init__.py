"""The fake container runtime, with its volumes, snapshots and backups."""
