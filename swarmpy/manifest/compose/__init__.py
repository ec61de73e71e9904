"""Converts Compose files to a StackSpec."""
