"""Manifests of Kubernetes -> specs: see README.md."""
