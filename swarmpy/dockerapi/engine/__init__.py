"""The routes that involve the local Docker Engine: passed through, or merged with the swarm's."""
