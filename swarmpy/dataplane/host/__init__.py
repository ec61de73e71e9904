"""Adapts the host to the swarm: sysctls, its firewall, 1:1 NAT and the path MTU."""
