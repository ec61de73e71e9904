"""Cluster-wide settings, gossip tuning and keys, and protocol versions."""
