"""Simulation of Raft in isolation under heavy faults, fast enough for thousands of seeds."""
