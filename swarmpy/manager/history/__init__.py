"""Writes the revisions of services and stacks, and derives from them what a rollback restores."""
