"""Service discovery: resolves DNS names for a container, scoped to its networks and stack."""
