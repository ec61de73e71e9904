"""Certificates, join tokens, TLS and encryption at rest."""
