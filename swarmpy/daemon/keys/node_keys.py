"""Opens the node key and the TLS identity of a starting daemon."""

import asyncio
from pathlib import Path

import structlog

from swarmpy.daemon.diagnostics.status import NodeStatus
from swarmpy.daemon.keys.data_key_file import KeyFiles
from swarmpy.daemon.restore import spare_copies
from swarmpy.daemon.roles.locked import LockedRole
from swarmpy.errors import PermissionDenied
from swarmpy.interfaces import Disk
from swarmpy.security.node_identity import NodeIdentity, StoredIdentity
from swarmpy.security.sealed import FileCipher

log = structlog.get_logger()


async def open_node(
    files: KeyFiles, socket_path: Path, status: NodeStatus
) -> tuple[bytes, FileCipher]:
    """Return the node key and the cipher for the node's files. Wait for an unlock if needed.

    Raises:
        SwarmPyError: the key source is broken, or its key is wrong.
    """
    ring, source = files.node_ring(), files.source()

    def open_with(key: bytes) -> tuple[bytes, FileCipher]:
        try:
            return key, FileCipher(ring.open(key), ring.label.node_id, files.rng)
        except PermissionDenied as error:
            raise PermissionDenied(
                f"wrong key for this node (key source: {source.name})",
                remedy="use the key or passphrase that the node was created with",
            ) from error

    def open_with_input(text: str) -> tuple[bytes, FileCipher]:
        opened = open_with(source.from_input(text))
        source.store(opened[0])
        return opened

    key = await asyncio.to_thread(source.find)
    if key is not None:
        return open_with(key)
    return await LockedRole(socket_path, source.lock_kind, open_with_input, status).run()


def open_identity(disk: Disk, state_dir: Path, seal: FileCipher) -> NodeIdentity:
    """Return the node's identity, and seal a key that an older version stored unencrypted.

    The file is read again because `swarmpy rejoin` may have replaced it meanwhile.
    """
    repair_files(state_dir, seal)
    stored = stored_identity(disk, state_dir)
    identity = stored.open(seal)
    if not stored.is_sealed:
        try:
            identity.save(disk, state_dir, seal)
            log.info("tls_key_sealed")
        except OSError as error:  # the next start or renewal tries again
            log.warning("tls_key_not_sealed", error=str(error))
    spare_copies.refresh(state_dir, seal)
    return identity


def repair_files(state_dir: Path, seal: FileCipher | None = None) -> None:
    for path in spare_copies.repair(state_dir, seal):
        log.warning("file_repaired", path=str(path))


def stored_identity(disk: Disk, state_dir: Path) -> StoredIdentity:
    return StoredIdentity.require(disk, state_dir)
