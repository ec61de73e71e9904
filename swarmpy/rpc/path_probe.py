"""Tries the ways to other nodes: whether a port can be reached, and how large a packet may be."""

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
MTU_PATIENCE_S: Final = 0.3
"""How long a router may take to say that a packet was too large for it."""
DISCARD_PORT: Final = 9
HEADERS_BYTES: Final = {socket.AF_INET: 28, socket.AF_INET6: 48}
_IP_MTU_DISCOVER, _IP_PMTUDISC_DO, _IP_MTU = 10, 2, 14
_IPV6_MTU_DISCOVER, _IPV6_MTU = 23, 24


class MachineWays:
    """Implements `seams.Ways`."""

    async def try_port(self, target: ProbeTarget) -> PortProbe:
        """Return how long it takes to connect to a port, or why that cannot be."""
        loop = asyncio.get_running_loop()
        tried = PortProbe(address=target.address, purpose=target.purpose)
        began = loop.time()
        try:
            async with asyncio.timeout(PORT_TIMEOUT_S):
                _, writer = await asyncio.open_connection(*split_address(target.address))
        except TimeoutError:
            tried.error = NO_ANSWER
        except OSError as error:
            refused = error.errno == errno.ECONNREFUSED
            tried.error = REFUSED if refused else error.strerror or str(error)
        except InvalidInput as error:
            tried.error = error.message
        else:
            tried.stream_s = loop.time() - began
            writer.transport.abort()
        return tried

    async def mtu_to(self, host: str) -> int:
        """Return the size of the largest packet that goes to `host` whole; 0 where nobody says.

        One packet as large as this machine may send is sent where nobody listens. A router on the
        way for which it is too large says so, unless a firewall keeps it from that.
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
            await asyncio.sleep(MTU_PATIENCE_S)
            try:
                return min(sock.getsockopt(level, mtu), 65535)
            except OSError:
                return largest
