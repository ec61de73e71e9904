"""The first manager's bootstrap state: the CA, the unlock key and the initial cluster settings.

It is kept in a file encrypted with the node's data keys until it is in the replicated store.
"""

from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.interfaces import Disk
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.specs_pb2 import ClusterSpec
from swarmpy.security.certificates import Authority
from swarmpy.security.sealed import FileCipher

FILE_NAME = "founding.pb"


@dataclass(frozen=True, slots=True)
class BootstrapState:
    """A new swarm's id, CA and settings."""

    cluster_id: str
    authority: Authority
    unlock_key: bytes = field(default=b"", repr=False)
    """If set, the swarm starts with autolock enabled."""
    settings: ClusterSpec = field(default_factory=ClusterSpec)
    """The initial cluster settings."""

    def save(self, disk: Disk, state_dir: Path, seal: FileCipher) -> None:
        cluster = Cluster(
            id=self.cluster_id,
            ca_certificate_pem=self.authority.ca_certificate_pem,
            ca_key_pem=self.authority.ca_key_pem,
            unlock_key=self.unlock_key,
            spec=self.settings,
        )
        disk.replace(_file(state_dir), seal.encrypt(cluster.SerializeToString(), FILE_NAME))

    @staticmethod
    def load(disk: Disk, state_dir: Path, seal: FileCipher) -> BootstrapState | None:
        """Return the saved state, or None if it has already been moved to the store.

        Raises:
            StorageCorrupt: the file cannot be decrypted.
        """
        try:
            data = disk.read(_file(state_dir))
        except FileNotFoundError:
            return None
        cluster = Cluster.FromString(seal.decrypt(data, FILE_NAME))
        authority = Authority(cluster.ca_certificate_pem, cluster.ca_key_pem)
        return BootstrapState(cluster.id, authority, cluster.unlock_key, cluster.spec)

    @staticmethod
    def delete(disk: Disk, state_dir: Path) -> None:
        disk.remove(_file(state_dir))


def _file(state_dir: Path) -> Path:
    return state_dir / FILE_NAME
