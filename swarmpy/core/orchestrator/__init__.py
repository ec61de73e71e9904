"""Orchestrators: decide which tasks to create, restart, evict and delete for each service."""
