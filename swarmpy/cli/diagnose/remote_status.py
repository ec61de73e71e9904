"""Asks a node over SSH for its own conditions, when the swarm cannot report its health."""

import asyncio

from swarmpy.client.transport.address import selected_target
from swarmpy.client.transport.local import CALL_TIMEOUT_S
from swarmpy.client.transport.ssh import Ssh, Tunnel
from swarmpy.client.transport.targets import SshAddress, SshManagers
from swarmpy.errors import DaemonUnreachable, SwarmPyError
from swarmpy.pb.local_pb2 import GetStatusRequest, GetStatusResponse
from swarmpy.pb.local_pb2_grpc import LocalStub
from swarmpy.rpc.grpc_errors import convert_grpc_errors


def responding_host(error: SwarmPyError) -> str:
    """Return the SSH address of a node that responded before a call failed, or ""."""
    if isinstance(error, DaemonUnreachable) or "responding_host" in error.fields:
        return error.fields.get("responding_host", "")
    target = selected_target()  # a context lists the host that responded last first
    return target.targets[0] if isinstance(target, SshManagers) else ""


def status_of(address: str) -> GetStatusResponse:
    """Raises DaemonUnreachable, or the node's error."""
    return asyncio.run(_status_through(Tunnel(Ssh.for_host(SshAddress.parse(address)))))


async def _status_through(tunnel: Tunnel) -> GetStatusResponse:
    try:
        await tunnel.open()
        async with tunnel.channel() as channel:
            with convert_grpc_errors():
                stub = LocalStub(channel)
                return await stub.GetStatus(GetStatusRequest(), timeout=CALL_TIMEOUT_S)
    finally:
        await tunnel.close()
