"""Kubernetes API machinery as pure functions on JSON objects. See README.md."""
