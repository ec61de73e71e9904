"""Loads and exports Compose files, and parses YAML with source positions."""
