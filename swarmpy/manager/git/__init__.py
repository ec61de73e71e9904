"""Polls the Git repositories that stacks follow, and records what became of each commit."""
