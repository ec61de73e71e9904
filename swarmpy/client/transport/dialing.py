"""Creates gRPC channels, and waits for them to connect before any request is sent."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

import grpc

from swarmpy.errors import DaemonUnreachable, PermissionDenied, lost_managers_hint
from swarmpy.rpc.grpc_channel import METADATA_MAX_BYTES, RESPONSE_MAX_BYTES

type Dial = Callable[[str], grpc.aio.Channel]
"""Creates a channel to an address. May raise DaemonUnreachable or PermissionDenied."""

CONNECT_S = 5.0
"""Timeout for connecting to one manager."""
OTHER_MANAGERS_HINT = (
    "if the swarm has other managers, list them all in SWARMPY_HOST or in the context, separated "
    "by commas"
)
"""It precedes any advice on recovery, because the swarm may work without this manager."""
OPTIONS = (
    ("grpc.max_receive_message_length", RESPONSE_MAX_BYTES),
    ("grpc.max_metadata_size", METADATA_MAX_BYTES),
    ("grpc.absolute_max_metadata_size", METADATA_MAX_BYTES),
    ("grpc.use_local_subchannel_pool", 1),  # do not inherit an earlier channel's backoff
)


def dial_local(address: str) -> grpc.aio.Channel:
    """Return a channel to `unix:/path`. The socket's file mode controls access.

    Raises:
        DaemonUnreachable: the socket does not exist.
        PermissionDenied: this user may not open it.
    """
    path = Path(address.removeprefix("unix:"))
    try:
        path.stat()
    except PermissionError as error:
        raise _forbidden(path) from error
    except OSError as error:
        raise DaemonUnreachable(
            f"no node daemon is listening at {path}",
            remedy="swarmpy init creates a swarm on this host, and swarmpy join adds it to "
            "one; for a remote swarm, see swarmpy context, or set SWARMPY_HOST",
        ) from error
    if not os.access(path, os.R_OK | os.W_OK):
        raise _forbidden(path)
    return grpc.aio.insecure_channel(address, options=OPTIONS)


def _forbidden(path: Path) -> PermissionDenied:
    return PermissionDenied(
        f"permission denied on {path}", remedy="use sudo, or join the group that owns it"
    )


async def reachable(channel: grpc.aio.Channel, address: str) -> None:
    """Wait until the channel is connected. No request has been sent at that point.

    Raises:
        DaemonUnreachable: the connection failed or timed out.
    """
    try:
        async with asyncio.timeout(CONNECT_S):
            while True:
                state = channel.get_state(try_to_connect=True)
                if state == grpc.ChannelConnectivity.READY:
                    return
                if state in {
                    grpc.ChannelConnectivity.TRANSIENT_FAILURE,
                    grpc.ChannelConnectivity.SHUTDOWN,
                }:
                    break
                await channel.wait_for_state_change(state)
    except TimeoutError:
        pass
    remedy = "check that the daemon is running: swarmpy doctor"
    if not address.startswith("unix:"):
        remedy = f"{OTHER_MANAGERS_HINT}; {remedy}; {lost_managers_hint(on_manager=None)}"
    raise DaemonUnreachable(f"cannot connect to {address.removeprefix('unix:')}", remedy=remedy)
