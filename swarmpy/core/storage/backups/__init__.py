"""Pure decisions about backups to repositories."""
