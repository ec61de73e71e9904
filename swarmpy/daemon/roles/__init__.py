"""The components that a node runs as a manager, as a worker, or while it is locked."""
