"""Identifies the DNS server on an address. Nodes that share an engine share its networks."""

import asyncio
import socket
from typing import Final

import dns.message
import dns.rdataclass
import dns.rdatatype

from swarmpy.dataplane.dns.forward import exchange
from swarmpy.dataplane.dns.responder import IDENTITY_NAME
from swarmpy.dataplane.host.dns_redirect import DIRECT_SOURCE

TIMEOUTS_S: Final = (0.5, 1.5, 5.0)
"""For successive attempts. A container that is created after the last never gets the DNS server."""


async def identify_server(address: str, port: int, timeout_s: float) -> str | None:
    """Return the swarm of the server at an address, "" for another server, or None for no reply."""
    query = dns.message.make_query(IDENTITY_NAME, dns.rdatatype.TXT, dns.rdataclass.CH)
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        async with asyncio.timeout(timeout_s):
            with socket.socket(family, socket.SOCK_DGRAM) as sock:
                if family == socket.AF_INET:
                    sock.bind((DIRECT_SOURCE, 0))
                response = await exchange(query, sock, (address, port))
    except OSError:
        return None
    texts = [rdata.to_text() for rrset in response.answer for rdata in rrset]
    return texts[0].strip('"') if texts else ""
