"""Validation of specs and requests before they are stored."""
