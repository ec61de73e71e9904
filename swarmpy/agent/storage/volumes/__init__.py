"""Inventory, archives and moves of the volumes on this node."""
