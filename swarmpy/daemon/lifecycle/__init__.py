"""Stops and restarts a node's daemon, and hands its traffic over to the next one."""
