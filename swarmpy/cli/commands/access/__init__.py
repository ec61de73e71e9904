"""Commands that give people, programs and nodes access to a swarm, and the audit log."""
