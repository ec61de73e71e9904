"""Selects a swarm, and connects to its managers."""
