"""kubectl verbs that apply manifests and manage rollouts and scaling."""
