"""Scheduler filters: the conditions that a node must meet to run a task."""
