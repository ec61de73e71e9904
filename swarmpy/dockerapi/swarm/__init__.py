"""The swarm routes of the Docker API."""
