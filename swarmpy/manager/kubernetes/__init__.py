"""Stores Kubernetes objects and keeps the native objects that are derived from them in step."""
