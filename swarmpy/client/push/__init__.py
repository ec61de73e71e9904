"""Exports local images, and uploads the layers that the swarm lacks."""
