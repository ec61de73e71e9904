"""Installs, upgrades and removes SwarmPy on this host. See docs/reference/installation.md."""
