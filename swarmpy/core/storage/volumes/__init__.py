"""Decisions about holds on volumes and moves of volumes between nodes."""
