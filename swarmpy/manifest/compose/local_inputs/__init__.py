"""Keeps a stack's stored variables from selecting the deployer's private files and variables."""
