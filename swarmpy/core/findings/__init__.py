"""Findings: the risks, warnings and notes of a command, as data."""
