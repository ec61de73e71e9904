"""Pure decisions about the standby copies of volumes."""
