"""Finds the faults of a node's disk and files, for its daemon or in place of one."""

import errno
import os
import tempfile
from pathlib import Path
from typing import Final

from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.settings import Settings, command_for
from swarmpy.errors import StorageCorrupt, SwarmPyError
from swarmpy.pb.objects_pb2 import NodeFault
from swarmpy.raft.storage.disk import LocalDisk

LOW_BYTES: Final = 16 << 20
"""With less than this available, a probe decides: root may be able to use reserved blocks."""
PROBE_BYTES: Final = 4 << 20
"""More than the preallocated end of the Raft log, which a start frees on a full disk."""


def full_disk(state_dir: Path) -> NodeFault:
    return NodeFault(
        reason=Reason.DISK_FULL,
        cause=f"the disk of {state_dir} is full, so the node cannot store changes",
        remedy="free space on that disk; a running daemon then continues by itself; "
        "swarmpy volume ls --size shows the largest volumes",
    )


def disk_faults(state_dir: Path) -> list[NodeFault]:
    try:
        stats = os.statvfs(state_dir)
        if stats.f_bavail * stats.f_frsize < LOW_BYTES or (stats.f_files and not stats.f_favail):
            with tempfile.TemporaryFile(dir=state_dir) as file:
                os.posix_fallocate(file.fileno(), 0, PROBE_BYTES)
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            return [full_disk(state_dir)]
    return []


def invalid_configuration(state_dir: Path, error: SwarmPyError) -> NodeFault:
    return NodeFault(
        reason=Reason.INVALID_CONFIGURATION,
        cause=f"the node keeps its last valid settings: {error.message}",
        remedy=f"{error.remedy or 'correct the file'}; then run on that host: "
        + command_for(state_dir, "restart"),
    )


def damaged_manager(
    settings: Settings, node_id: str, error: Exception, from_backup: str
) -> StorageCorrupt:
    """Return the error of a manager that cannot open its state, with a remedy for its swarm."""
    if isinstance(error, StorageCorrupt) and "format" in error.fields:
        return error  # a newer release can open it
    others = set(KnownManagers(LocalDisk(), settings.state_dir).api_addresses()) - {
        settings.api_address
    }
    leave = command_for(settings.state_dir, "leave", "--force")
    if len(others) > 1:
        remedy = (
            f"on another manager, run swarmpy node demote {node_id}, and once this node is a "
            f"worker, swarmpy node promote {node_id}; its tasks keep running"
        )
    elif others:
        remedy = (
            "on the other manager, run swarmpy init --force-new-cluster; then run "
            f"{leave} here, which keeps the volumes, and join again"
        )
    else:
        remedy = (
            f"there is no usable local backup: run {leave}, which stops the tasks and keeps the "
            "volumes; then swarmpy restore with another backup, or swarmpy init and deploy again"
        )
    return StorageCorrupt(
        f"this manager cannot open its state: {error}", remedy=from_backup or remedy
    )
