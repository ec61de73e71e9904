"""The swarm as Kubernetes' users know it: our rows as their objects."""
