"""The leader's part of keeping standby copies of volumes."""
