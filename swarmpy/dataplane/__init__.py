"""The data plane: published ports, VIPs, overlay networks and the node's DNS server."""
