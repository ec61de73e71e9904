"""Servers, clients and harnesses for the ingress tests."""
