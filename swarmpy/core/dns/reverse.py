"""Reads the names that ask what an address is called.

Source: RFC 1035, 3.5 (in-addr.arpa) and RFC 3596, 2.5 (ip6.arpa).
"""

from __future__ import annotations

import ipaddress

V4 = ".in-addr.arpa"
V6 = ".ip6.arpa"


def is_reverse(name: str) -> bool:
    """Say whether a name in lower case asks for an address, whole or not."""
    return name.endswith((V4, V6))


def address_in(name: str) -> str | None:
    """Return the address that a name asks for; None when it does not hold a whole one."""
    if name.endswith(V4):
        text = ".".join(reversed(name.removesuffix(V4).split(".")))
    else:
        digits = name.removesuffix(V6).split(".")
        if any(len(digit) != 1 for digit in digits):
            return None
        text = "".join(reversed(digits))
        text = ":".join(text[at : at + 4] for at in range(0, len(text), 4))
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return None


def reverse_name(address: str) -> str:
    """Return the name that asks what an address is called."""
    return ipaddress.ip_address(address).reverse_pointer
