"""Deploys a Compose project: load, build, plan and commit."""
