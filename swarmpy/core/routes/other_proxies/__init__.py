"""Proxies that users run as services, beside or instead of the built-in ingress."""
