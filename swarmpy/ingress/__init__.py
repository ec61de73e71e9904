"""The HTTP ingress router: a reverse proxy that runs on each ingress node."""
