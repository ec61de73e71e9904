"""Pure decisions about restores from repositories, and backups of the swarm's state."""
