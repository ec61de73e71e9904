"""Reads the commits of a Git repository, and deploys their files as the CLI does."""
