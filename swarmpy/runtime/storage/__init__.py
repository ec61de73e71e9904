"""Reads and writes the data of volumes and host paths on a node."""
