"""Runs the tasks assigned to a node: state machines, runners, probes and checkpoints."""
