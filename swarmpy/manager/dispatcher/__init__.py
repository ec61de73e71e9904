"""One stream per agent: the leader sends assignments and receives statuses and heartbeats."""
