"""Decodes a PodSpec: containers, volumes, probes, placement and security settings."""
