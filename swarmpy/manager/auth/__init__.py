"""Authorizes what a transaction writes: references, shared names and pod security."""
