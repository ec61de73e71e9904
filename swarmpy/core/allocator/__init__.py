"""Allocates cluster-wide unique resources: published ports, subnets, VXLAN ids and addresses."""
