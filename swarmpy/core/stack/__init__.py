"""Plans the deployment of a stack."""
