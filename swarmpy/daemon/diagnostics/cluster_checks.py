"""Cluster-wide checks of `swarmpy doctor`: protocol versions and Pod Security Standards."""

import asyncio
import shutil
from pathlib import Path

from swarmpy.client.client import Client
from swarmpy.core.model.node import is_incompatible
from swarmpy.errors import SwarmPyError
from swarmpy.rpc.grpc_transport import is_listening

TIMEOUT_S = 5.0


def incompatibilities(socket_path: Path) -> list[str]:
    """Return the reason for each node that the leader refuses because of its protocol versions.

    The list is empty on a worker and without a leader, because neither can list nodes.
    """
    try:
        return asyncio.run(_list(socket_path))
    except SwarmPyError, TimeoutError:
        return []


async def _list(socket_path: Path) -> list[str]:
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(f"unix://{socket_path}") as client:
        nodes = (await client.nodes()).nodes
    return [node.status.incompatibility for node in nodes if is_incompatible(node)]


def missing_programs(socket_path: Path) -> list[tuple[str, str]]:
    """Return (package, feature) for what the swarm uses and this host lacks.

    The list is empty on a worker and without a leader.
    """
    if (shutil.which("restic") and _has_btrfs()) or not is_listening(socket_path):
        return []
    try:
        return asyncio.run(_missing_programs(socket_path))
    except SwarmPyError, TimeoutError:
        return []


async def _missing_programs(socket_path: Path) -> list[tuple[str, str]]:
    missing = []
    async with asyncio.timeout(TIMEOUT_S), await Client.connect(f"unix://{socket_path}") as client:
        specs = [item.volume.spec for item in await client.volumes()]
        if not _has_btrfs() and any(spec.HasField("standby") for spec in specs):
            missing.append(("btrfs-progs", "standby copies"))
        has_backups = any(spec.HasField("backup") for spec in specs)
        if not shutil.which("restic") and (has_backups or await client.repositories()):
            missing.append(("restic", "backups to a repository"))
    return missing


def _has_btrfs() -> bool:
    return bool(shutil.which("btrfs") or shutil.which("btrfs", path="/usr/sbin:/sbin"))
