"""Health checks, and what happens to a task that fails one. See README.md."""
