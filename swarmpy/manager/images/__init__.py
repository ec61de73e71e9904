"""Pushed images on the leader: their API, their copies on nodes, and their clean-up."""
