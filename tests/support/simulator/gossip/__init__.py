"""A deterministic simulation of gossip in virtual time, for up to a thousand nodes on one core."""
