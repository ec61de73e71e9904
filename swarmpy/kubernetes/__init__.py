"""Kubernetes compatibility: manifest decoding, object encoding and the REST API."""
