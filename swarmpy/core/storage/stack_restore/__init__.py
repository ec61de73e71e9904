"""Decides what the restore of a stack returns to."""
