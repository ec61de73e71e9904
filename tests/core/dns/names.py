"""Builds the names that DNS clients ask for."""

import ipaddress


def reverse_name(address: str) -> str:
    """Return the name for a reverse (PTR) lookup of an address."""
    return ipaddress.ip_address(address).reverse_pointer
