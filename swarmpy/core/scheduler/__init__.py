"""Assigns tasks to nodes: filters find the feasible nodes, and scoring picks the best one."""
