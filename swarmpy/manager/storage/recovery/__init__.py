"""The leader's part of restores from repositories, and of backups of the swarm's state."""
