"""Diagnostics: support bundles, `swarmpy network doctor` and the status of a remote node."""
