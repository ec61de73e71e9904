"""Derives the health summary and the cluster's metrics from a snapshot of the state."""
