"""Checks that a container's queries reach its gateway, where the node's server would answer."""

import socket

import dns.exception
import dns.message
import dns.rrset


def round_trip_error(client: socket.socket, resolver: str, gateway: str) -> str:
    """Send a query to `resolver`, and answer it on `gateway`. Return the error, or "". Blocks."""
    query = dns.message.make_query("probe.swarmpy.test", "A")
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        try:
            server.settimeout(client.gettimeout())
            server.bind((gateway, 53))
            client.sendto(query.to_wire(), (resolver, 53))
            data, source = server.recvfrom(512)
            response = dns.message.make_response(dns.message.from_wire(data))
            response.answer.append(
                dns.rrset.from_text(query.question[0].name, 0, "IN", "A", gateway)
            )
            server.sendto(response.to_wire(), source)
            return "" if dns.message.from_wire(client.recv(512)).answer else "the answer was lost"
        except (OSError, dns.exception.DNSException) as error:
            return str(error)
