"""Handlers that decide who can reach the swarm, and the audit log."""
