"""`swarmpy import`: converts a running Docker Swarm to Compose files."""
