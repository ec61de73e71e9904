"""Follows the watched objects, and waits for services."""
