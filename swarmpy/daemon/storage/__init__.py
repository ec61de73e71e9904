"""What `swarmpy restore` does with data before a daemon runs, or without one."""
