"""Pure decisions about restore points: backups of a whole stack from one instant."""
