"""The simulation of a whole swarm."""
