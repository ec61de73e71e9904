"""Loads and exports Compose files, and parses YAML with source positions."""

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml")
"""The names of a project's Compose file, in order of preference."""
