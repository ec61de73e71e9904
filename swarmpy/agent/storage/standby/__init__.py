"""A node's part of keeping standby copies of volumes."""
