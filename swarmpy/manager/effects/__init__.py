"""Tells a client what a call would do, without making the call."""
