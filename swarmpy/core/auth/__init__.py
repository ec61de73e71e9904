"""Authorization and security policy: RBAC, Pod Security, credentials, audit, CA rotation."""
