"""A month of samples of services and nodes, in files that every manager has a copy of."""
