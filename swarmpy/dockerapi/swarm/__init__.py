"""The swarm routes of the Docker Engine API, implemented on the SDK."""
