"""The leader's part of backups to repositories."""
