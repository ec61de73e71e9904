"""Translates Traefik labels to routes, with a warning for each label that is not supported."""
