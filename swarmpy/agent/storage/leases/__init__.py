"""A node's part in the leases of volumes with automatic failover."""
