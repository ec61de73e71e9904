"""Kubernetes' REST API over one client of ours: for kubectl itself, helm, and their like."""
