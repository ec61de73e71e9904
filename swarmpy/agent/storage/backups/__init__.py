"""A node's part of backups to repositories."""
