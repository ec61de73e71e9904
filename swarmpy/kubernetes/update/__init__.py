"""Applies changes and deletions of Kubernetes objects to the swarm objects behind them."""
