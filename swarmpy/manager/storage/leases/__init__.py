"""The leader's part in the leases of volumes, and automatic failover."""
