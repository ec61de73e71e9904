"""Brokers that relay requests from clients to agents: logs, exec, usage and diagnostics."""
