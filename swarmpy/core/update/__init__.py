"""Rolling updates and automatic rollbacks of services."""
