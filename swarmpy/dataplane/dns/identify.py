"""Identifies the DNS server on an address. Nodes that share an engine share its networks."""

from __future__ import annotations

from typing import Final

import dns.asyncquery
import dns.exception
import dns.message
import dns.rdataclass
import dns.rdatatype

from swarmpy.dataplane.dns.responder import IDENTITY_NAME

TIMEOUT_S: Final = 5.0
"""Generous, because a container that is created after a timeout never gets the DNS server."""


async def identify_server(address: str, port: int) -> str | None:
    """Return the swarm of the server at an address, or None if it is not a SwarmPy server."""
    query = dns.message.make_query(IDENTITY_NAME, dns.rdatatype.TXT, dns.rdataclass.CH)
    try:
        response = await dns.asyncquery.udp(query, address, TIMEOUT_S, port)
    except (OSError, dns.exception.DNSException):
        return None
    texts = [rdata.to_text() for rrset in response.answer for rdata in rrset]
    return texts[0].strip('"') if texts else None
