"""Sends the same exchanges through the ingress, nginx, Caddy and Traefik, and compares them."""
