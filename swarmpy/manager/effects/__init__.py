"""Tells a client what a call would destroy or expose, without making the call."""
