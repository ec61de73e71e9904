"""Reads the logs of local tasks, and retains them when their containers are removed."""
