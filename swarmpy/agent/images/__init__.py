"""Stores the images that were pushed to the swarm, and exchanges them with other nodes."""
