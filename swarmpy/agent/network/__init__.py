"""Keeps a node's routes, DNS and overlay networks in sync with the managers and with gossip."""
