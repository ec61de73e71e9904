"""Deterministic simulations that run the real code on fakes, from a seed."""
