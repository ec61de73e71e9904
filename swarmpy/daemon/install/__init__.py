"""Installs, upgrades and removes SwarmPy on this host. See docs/getting-started/install.md."""
