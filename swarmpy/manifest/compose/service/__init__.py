"""Reads the keys of one Compose service."""
