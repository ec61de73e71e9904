"""A node's two key files: `node-keys.pb` for its own small files, `raft-keys.pb` for the Raft log.

The node key wraps both. With autolock enabled, the swarm's unlock key wraps the second instead. The
unlock key is never stored unencrypted.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from swarmpy.daemon.keys.key_choice import key_source_from_name
from swarmpy.daemon.keys.key_source import AnySource, NewNodeKey
from swarmpy.errors import PermissionDenied, StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.local_pb2 import LockKind
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.security.data_keys import DataKeys
from swarmpy.security.key_file import KEYS_MAX, KeyFileHeader, WrappedKeyRing, encode
from swarmpy.security.operator_keys import UNLOCK_KEY
from swarmpy.security.passphrase import LOG_N
from swarmpy.security.sealed import FileCipher

NODE: Final = "node"
RAFT: Final = "raft"

KeyPrompt = Callable[[LockKind.ValueType], str]
"""Prompts the operator for a key of the given kind."""


@dataclass(frozen=True, slots=True)
class KeyFiles:
    """The key files of one state directory."""

    disk: Disk
    state_dir: Path
    node_id: str
    cluster_id: str
    rng: random.Random
    """In production a `random.SystemRandom`."""

    def create(self, source: AnySource, node_key: NewNodeKey) -> DataKeys:
        """Create the key ring for the node's own files."""
        label = KeyFileHeader(
            self.cluster_id, self.node_id, NODE, source=source.name, salt=node_key.salt
        )
        if node_key.salt:
            label = replace(label, scrypt_log_n=LOG_N)
        keys = DataKeys.create(self.rng)
        self.disk.replace(self._path(NODE), encode(label, keys, node_key.key, self.rng))
        return keys

    def node_ring(self) -> WrappedKeyRing:
        """Return the ring for the node's own files. Raises StorageCorrupt."""
        ring = self._read(NODE)
        if ring is None:
            raise StorageCorrupt(
                f"{self._path(NODE)} is missing: without it this node's files cannot be read",
                remedy="restore it, or remove this node from the swarm and join it again",
            )
        return ring

    def source(self) -> AnySource:
        """Return the source of the node key. Raises StorageCorrupt or WrongState."""
        label = self.node_ring().label
        return key_source_from_name(label.source, self.node_id, label.salt, label.scrypt_log_n)

    def open_node(self, prompt: KeyPrompt) -> tuple[bytes, FileCipher]:
        """Return the node key and the cipher for the node's files. Prompt if the key is missing.

        Raises:
            SwarmPyError: the key is wrong or cannot be used.
        """
        source = self.source()
        key = source.find() or source.from_input(prompt(source.lock_kind))
        return key, FileCipher(self.node_ring().open(key), self.node_id, self.rng)

    def raft_ring(self) -> WrappedKeyRing | None:
        """Return the key ring for the Raft log, or None if this node has not been a manager.

        Raises:
            StorageCorrupt: the file cannot be read.
        """
        return self._read(RAFT)

    def open_raft(self, node_key: bytes, ring: WrappedKeyRing, key: bytes) -> RaftKeys:
        """Open the log's ring. Raises PermissionDenied."""
        return RaftKeys(self, node_key, ring.label, ring.open(key), key)

    def create_raft(self, node_key: bytes) -> RaftKeys:
        """Create the key ring for the Raft log."""
        label = KeyFileHeader(self.cluster_id, self.node_id, RAFT)
        keys = RaftKeys(self, node_key, label, DataKeys.create(self.rng), node_key)
        keys.save()
        return keys

    def save_raft(self, label: KeyFileHeader, keys: DataKeys, key: bytes) -> None:
        self.disk.replace(self._path(RAFT), encode(label, keys, key, self.rng))

    def delete_raft(self) -> None:
        """Delete the key ring of a Raft log that has been deleted."""
        self.disk.remove(self._path(RAFT))

    def _read(self, purpose: str) -> WrappedKeyRing | None:
        return WrappedKeyRing.read(
            self.disk, self._path(purpose), node_id=self.node_id, purpose=purpose
        )

    def _path(self, purpose: str) -> Path:
        return self.state_dir / f"{purpose}-keys.pb"


class RaftKeys:
    """The unwrapped data keys of the Raft log. A new key is saved before it is used."""

    def __init__(
        self, files: KeyFiles, node_key: bytes, label: KeyFileHeader, keys: DataKeys, key: bytes
    ) -> None:
        self._files = files
        self._node_key = node_key
        self._label = label
        self._key = key
        self.keys = keys

    @property
    def is_autolocked(self) -> bool:
        return self._label.is_autolocked

    def rewrap(self, cluster: Cluster) -> bool:
        """If the cluster's unlock key has changed, add a data key and rewrap all of them.

        Return whether anything changed. Older versions of the Cluster object, which appear while
        the log is replayed at startup, are ignored. Raises OSError.
        """
        wrapping_key = cluster.unlock_key or self._node_key
        if cluster.version <= self._label.cluster_version or wrapping_key == self._key:
            return False
        version = cluster.version
        label = (
            self._label.under_unlock_key(cluster_version=version)
            if cluster.unlock_key
            else self._label.under_node_key(cluster_version=version)
        )
        keys = self.keys
        if len(keys.keys) < KEYS_MAX:
            keys = keys.with_new_key(self._files.rng)
        self._files.save_raft(label, keys, wrapping_key)
        self._label, self.keys, self._key = label, keys, wrapping_key
        return True

    def save(self) -> None:
        self._files.save_raft(self._label, self.keys, self._key)


def unlocker(files: KeyFiles, node_key: bytes, ring: WrappedKeyRing) -> Callable[[str], RaftKeys]:
    """Return a function that opens an autolocked ring with an unlock key entered by the user.

    The function raises InvalidInput for a malformed key and PermissionDenied for a wrong one.
    """

    def open_with(text: str) -> RaftKeys:
        key = UNLOCK_KEY.parse(text)
        try:
            return files.open_raft(node_key, ring, key)
        except PermissionDenied as error:
            raise PermissionDenied(
                "wrong unlock key for this manager",
                remedy="run swarmpy unlock-key on another manager to show the key; a manager that "
                "was down during a key rotation still needs the previous key",
            ) from error

    return open_with
