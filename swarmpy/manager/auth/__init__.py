"""Authentication and authorization: node joins, RBAC, admission control and auditing."""
