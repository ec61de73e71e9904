"""Commands for networks, load balancers and the ingress."""
