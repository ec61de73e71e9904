"""Checks that a container's queries reach its gateway, where the node's server would answer."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

import dns.exception
import dns.message
import dns.rrset

from swarmpy.core.network.reserved_ports import DNS_PORT, DNS_SERVER_PORT
from swarmpy.dataplane.host.dns_redirect import Redirect
from swarmpy.errors import Unavailable


@contextmanager
def _server_port(gateway: str) -> Iterator[int]:
    """Yield the port at which queries to the gateway arrive, with a redirect if possible."""
    with ExitStack() as stack:
        try:
            stack.enter_context(closing(Redirect())).apply([gateway])
            port = DNS_SERVER_PORT
        except Unavailable, OSError:
            port = DNS_PORT
        yield port


def round_trip_error(client: socket.socket, resolver: str, gateway: str) -> str:
    """Send a query to `resolver`, and answer it on `gateway`. Return the error, or "". Blocks."""
    query = dns.message.make_query("probe.swarmpy.test", "A")
    with _server_port(gateway) as port, socket.socket(type=socket.SOCK_DGRAM) as server:
        try:
            server.settimeout(client.gettimeout())
            server.bind((gateway, port))
            client.sendto(query.to_wire(), (resolver, DNS_PORT))
            data, source = server.recvfrom(512)
            response = dns.message.make_response(dns.message.from_wire(data))
            response.answer.append(
                dns.rrset.from_text(query.question[0].name, 0, "IN", "A", gateway)
            )
            server.sendto(response.to_wire(), source)
            return "" if dns.message.from_wire(client.recv(512)).answer else "the answer was lost"
        except (OSError, dns.exception.DNSException) as error:
            return str(error)
