"""Holds on volumes, and moves of volumes between nodes."""
