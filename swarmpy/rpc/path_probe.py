"""Probes whether the TCP ports of other nodes are reachable."""

import asyncio
import errno
from typing import Final

from swarmpy.core.network.ports import NO_ANSWER, REFUSED
from swarmpy.errors import InvalidInput
from swarmpy.pb.dispatcher_pb2 import PortProbe, ProbeTarget
from swarmpy.rpc.address import split_address

PORT_TIMEOUT_S: Final = 2.0


class SocketPathProber:
    """Probes with this host's sockets."""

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
