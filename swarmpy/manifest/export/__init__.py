"""Exports a StackSpec as a Compose file."""
