"""Encodes swarm objects as Kubernetes objects and table rows."""
