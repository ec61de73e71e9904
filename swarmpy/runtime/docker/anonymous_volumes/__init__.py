"""Keeps the anonymous volumes of a slot for its next task."""
