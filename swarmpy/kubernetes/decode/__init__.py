"""Decodes Kubernetes manifests into SwarmPy specs. See README.md."""
