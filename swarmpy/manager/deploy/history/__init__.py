"""Reads and writes the revisions of services and stacks."""
