"""Probes the network path to other nodes: port reachability and path MTU."""

from __future__ import annotations

import asyncio
import errno
import socket
from typing import Final

from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.errors import InvalidInput
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget
from swarmpy.rpc.address import split_address

PORT_TIMEOUT_S: Final = 2.0
MTU_TIMEOUT_S: Final = 0.3
"""How long to wait for a router's ICMP "packet too big" error."""
DISCARD_PORT: Final = 9
HEADERS_BYTES: Final = {socket.AF_INET: 28, socket.AF_INET6: 48}
_IP_MTU_DISCOVER, _IP_PMTUDISC_DO, _IP_MTU = 10, 2, 14
_IPV6_MTU_DISCOVER, _IPV6_MTU = 23, 24


class SocketPathProber:
    """Implements the path prober interface with this host's sockets."""

    async def try_port(self, target: ProbeTarget) -> PortProbe:
        """Connect to a port and return the time it took, or the error."""
        loop = asyncio.get_running_loop()
        result = PortProbe(address=target.address, purpose=target.purpose)
        started_at = loop.time()
        try:
            async with asyncio.timeout(PORT_TIMEOUT_S):
                _, writer = await asyncio.open_connection(*split_address(target.address))
        except TimeoutError:
            result.error = NO_ANSWER
        except OSError as error:
            refused = error.errno == errno.ECONNREFUSED
            result.error = REFUSED if refused else error.strerror or str(error)
        except InvalidInput as error:
            result.error = error.message
        else:
            result.stream_s = loop.time() - started_at
            writer.transport.abort()
        return result

    async def mtu_to(self, host: str) -> int:
        """Return the path MTU to `host`, or 0 if it cannot be determined.

        Sends one packet of the local MTU to the discard port. A router with a smaller MTU replies
        with an ICMP error, unless a firewall drops it.
        Source: RFC 1191 and ip(7), IP_MTU.
        """
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        v6 = family == socket.AF_INET6
        level = socket.IPPROTO_IPV6 if v6 else socket.IPPROTO_IP
        discover, mtu = (_IPV6_MTU_DISCOVER, _IPV6_MTU) if v6 else (_IP_MTU_DISCOVER, _IP_MTU)
        with socket.socket(family, socket.SOCK_DGRAM) as sock:
            try:
                sock.setsockopt(level, discover, _IP_PMTUDISC_DO)
                sock.connect((host, DISCARD_PORT))
                largest = min(sock.getsockopt(level, mtu), 65535)
                sock.send(bytes(largest - HEADERS_BYTES[family]))
            except OSError:
                return 0
            await asyncio.sleep(MTU_TIMEOUT_S)
            try:
                return min(sock.getsockopt(level, mtu), 65535)
            except OSError:
                return largest
