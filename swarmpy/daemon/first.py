"""The first manager's bootstrap state: the CA, the unlock key and the initial cluster settings.

It is kept in a file encrypted with the node's data keys until it is in the replicated store.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.interfaces import Disk
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.security.certificates import Authority
from swarmpy.security.sealed import Seal

NAME = "founding.pb"


@dataclass(frozen=True, slots=True)
class Founding:
    """A new swarm's id, CA and settings."""

    cluster_id: str
    authority: Authority
    unlock_key: bytes = field(default=b"", repr=False)
    """If set, the swarm starts with autolock enabled."""
    settings: ClusterSpec = field(default_factory=ClusterSpec)
    """The initial cluster settings."""

    def save(self, disk: Disk, state_dir: Path, seal: Seal) -> None:
        row = Cluster(
            id=self.cluster_id,
            ca_certificate_pem=self.authority.ca_certificate_pem,
            ca_key_pem=self.authority.ca_key_pem,
            unlock_key=self.unlock_key,
            spec=self.settings,
        )
        disk.replace(_file(state_dir), seal.close(row.SerializeToString(), NAME))

    @staticmethod
    def load(disk: Disk, state_dir: Path, seal: Seal) -> Founding | None:
        """Return the saved state, or None if it has already been moved to the store.

        Raises:
            StorageCorrupt: the file cannot be decrypted.
        """
        try:
            data = disk.read(_file(state_dir))
        except FileNotFoundError:
            return None
        row = Cluster.FromString(seal.open(data, NAME))
        authority = Authority(row.ca_certificate_pem, row.ca_key_pem)
        return Founding(row.id, authority, row.unlock_key, row.spec)

    @staticmethod
    def forget(disk: Disk, state_dir: Path) -> None:
        disk.remove(_file(state_dir))


def _file(state_dir: Path) -> Path:
    return state_dir / NAME
