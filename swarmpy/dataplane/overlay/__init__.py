"""Overlay networks: a bridge and a VXLAN device for each network that has a local task."""
