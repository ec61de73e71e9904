"""Releases the leases that a daemon has left behind, for example because it crashed.

Otherwise the node's containers would be fenced, and the standbys would take over without the latest
writes, as soon as the next daemon is late.
"""

import asyncio
import contextlib
from pathlib import Path
from typing import Final

from swarmpy.agent.storage.leases.node import NodeLeases, decode
from swarmpy.agent.storage.leases.parts import FILE_NAME, LeaseParts
from swarmpy.agent.storage.leases.planned_stop import Stop
from swarmpy.daemon.addresses import missing_addresses
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.roles.backends import create_fence
from swarmpy.daemon.settings import load
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.grpc_transport import GrpcTransport
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.security.node_identity import StoredIdentity

NOT_RELEASED: Final = (
    "this node has not released the leases of its volumes with failover: auto. Unless it runs and "
    "is unlocked within their failover_after, a standby may take over without the latest writes"
)


def holds_leases(state_dir: Path) -> bool:
    with contextlib.suppress(OSError, SwarmPyError):
        return bool(decode((state_dir / "agent" / FILE_NAME).read_bytes()).held)
    return False


def release_leases(state_dir: Path) -> str:
    """Act for a daemon that has just stopped. Return why a lease is still held, or ""."""
    try:
        if holds_leases(state_dir):
            with lock_state_dir(state_dir):
                asyncio.run(_release(state_dir))
    except SwarmPyError as error:
        return error.message
    return "no leader responds" if holds_leases(state_dir) else ""


async def _release(state_dir: Path) -> None:
    clock, disk = SystemClock(), LocalDisk()
    stored = StoredIdentity.load(disk, state_dir)
    if stored is None:
        raise WrongState(f"{state_dir} contains no certificate")
    identity = stored.open()
    settings = load(state_dir, disk)
    own = settings.private_address or settings.advertise_address
    parts = LeaseParts(
        node_id=identity.node_id,
        address=lambda: "" if own in missing_addresses(settings) else settings.advertise_address,
        runtime=None,
        create_fence=lambda: create_fence(identity.node_id, clock),
        port=TransferPort(lambda: identity, "", ""),
        disk=disk,
        directory=state_dir / "agent",
        clock=clock,
        managers=KnownManagers(disk, state_dir).api_addresses,
        channel=GrpcTransport(lambda: identity).channel,
        tasks=tuple,
        volumes={},
    )
    node = NodeLeases(parts)
    await node.source.load()
    await Stop(parts, node).restart()
