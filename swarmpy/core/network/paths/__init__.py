"""Diagnoses the paths between nodes, for `swarmpy status` and `swarmpy net doctor`."""
