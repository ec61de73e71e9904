"""Decisions about the data of tasks: volumes, host paths, standbys, backups and recovery."""
