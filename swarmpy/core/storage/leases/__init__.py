"""Decisions about the leases of volumes, and about automatic failover."""
