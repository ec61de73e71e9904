"""Stops a node whose swarm was recovered without it. core/cluster/recoveries.py decides."""
