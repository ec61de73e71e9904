"""Decides what becomes of the sources of a stack's bind mounts."""
