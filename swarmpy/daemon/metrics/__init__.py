"""Collects a node's metrics and serves them to Prometheus."""
