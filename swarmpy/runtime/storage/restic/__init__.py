"""The backup engine, which runs restic."""
