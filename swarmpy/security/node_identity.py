"""The TLS identity of a node or account: a private key and its certificates, stored in one file."""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.interfaces import Disk
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.security.certificates import read_certificate, subject_of
from swarmpy.security.identity_file import IdentityParts, sealed_block, split
from swarmpy.security.keys import read_key
from swarmpy.security.node_key import find_seal
from swarmpy.security.sealed import FileCipher
from swarmpy.security.trust import is_issued_by

IDENTITY_FILE: Final = "node.pem"
ADMIN_REMEDY: Final = (
    "use the credential of an account with the role cluster-admin; on a manager: "
    "swarmpy kubectl create token ACCOUNT > admin.pem (see docs/operations/encryption.md)"
)


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """A node's private key, its certificate and the trusted CA certificates."""

    node_id: str
    cluster_id: str
    role: NodeRole.ValueType
    certificate_pem: bytes = field(repr=False)
    key_pem: bytes = field(repr=False)
    ca_certificate_pem: bytes = field(repr=False)
    """The trusted roots: two during a CA rotation."""

    @classmethod
    def read(cls, certificate_pem: bytes, key_pem: bytes, ca_certificate_pem: bytes) -> Self:
        """Build an identity from its three PEM parts.

        Raises:
            InvalidInput: a part is malformed, or the parts do not match.
        """
        certificate = read_certificate(certificate_pem)
        if read_key(key_pem).public_key() != certificate.public_key():
            raise InvalidInput("the node's key does not match its certificate")
        if not is_issued_by(certificate, ca_certificate_pem):
            raise InvalidInput("the node's certificate was issued by another swarm")
        subject = subject_of(certificate)
        return cls(
            subject.node_id,
            subject.cluster_id,
            subject.role,
            certificate_pem,
            key_pem,
            ca_certificate_pem,
        )

    @property
    def expires_at_s(self) -> float:
        """When the certificate expires, in seconds since the Unix epoch."""
        return _validity(self.certificate_pem)[1]

    def is_valid_at(self, now_s: float) -> bool:
        """Return whether `now_s` lies within the certificate's validity period."""
        return _is_valid_at(self.certificate_pem, now_s)

    @property
    def pem(self) -> bytes:
        """The unencrypted key, its certificate and the CA certificates, in file order."""
        return b"".join((self.key_pem, self.certificate_pem, self.ca_certificate_pem))

    def save(self, disk: Disk, directory: Path, seal: FileCipher | None = None) -> None:
        """Write the identity atomically, mode 0600. One file: its parts can never disagree.

        Nodes pass their `seal`; without one the key is not encrypted.
        """
        key = self.key_pem
        if seal is not None:
            key = sealed_block(seal.encrypt(key, IDENTITY_FILE))
        disk.make_dir(directory)
        disk.replace(
            directory / IDENTITY_FILE, key + self.certificate_pem + self.ca_certificate_pem
        )

    @classmethod
    def load(
        cls, disk: Disk, directory: Path, seal: FileCipher | None = None
    ) -> NodeIdentity | None:
        """Load the saved identity, or return None. Raises as `StoredIdentity.open`."""
        stored = StoredIdentity.load(disk, directory)
        return None if stored is None else stored.open(seal)


@dataclass(frozen=True, slots=True)
class StoredIdentity:
    """An identity file whose key has not been opened. Reading it needs no node key."""

    path: Path
    node_id: str
    cluster_id: str
    role: NodeRole.ValueType
    parts: IdentityParts = field(repr=False)

    @classmethod
    def parse(cls, path: Path, data: bytes) -> Self:
        """Parse the contents of the file at `path`. Raises InvalidInput."""
        parts = split(data)
        subject = subject_of(read_certificate(parts.certificate_pem))
        return cls(path, subject.node_id, subject.cluster_id, subject.role, parts)

    @classmethod
    def load(cls, disk: Disk, directory: Path) -> Self | None:
        """Return the identity in a state directory, or None. Raises StorageCorrupt."""
        path = directory / IDENTITY_FILE
        try:
            return cls.parse(path, disk.read(path))
        except FileNotFoundError:
            return None
        except InvalidInput as error:
            raise _damaged(path, error) from error

    @classmethod
    def require(cls, disk: Disk, directory: Path) -> Self:
        """Like `load`, for the directory of an existing node."""
        if (stored := cls.load(disk, directory)) is None:
            raise _damaged(directory / IDENTITY_FILE, InvalidInput("the file is missing"))
        return stored

    @property
    def is_sealed(self) -> bool:
        return bool(self.parts.sealed_key)

    @property
    def expires_at_s(self) -> float:
        return _validity(self.parts.certificate_pem)[1]

    def is_valid_at(self, now_s: float) -> bool:
        return _is_valid_at(self.parts.certificate_pem, now_s)

    def open(self, seal: FileCipher | None = None) -> NodeIdentity:
        """Return the identity. Without `seal`, a sealed key is opened with the node's key source.

        Raises:
            InvalidInput: the node key is not available to this process.
            StorageCorrupt: the file is damaged.
            WrongState, PermissionDenied: the node key cannot be used.
        """
        parts, key_pem = self.parts, self.parts.key_pem
        if self.is_sealed:
            seal = seal or find_seal(self.path.resolve().parent, self.node_id)
            if seal is None:
                raise InvalidInput(
                    f"the key in {self.path} is sealed, and the key of node {self.node_id} is not "
                    "available here",
                    remedy=ADMIN_REMEDY,
                )
            key_pem = seal.decrypt(parts.sealed_key, IDENTITY_FILE)
        try:
            return NodeIdentity.read(parts.certificate_pem, key_pem, parts.ca_certificate_pem)
        except InvalidInput as error:
            raise _damaged(self.path, error) from error


def _validity(certificate_pem: bytes) -> tuple[float, float]:
    certificate = read_certificate(certificate_pem)
    return certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()


def _is_valid_at(certificate_pem: bytes, now_s: float) -> bool:
    start_s, end_s = _validity(certificate_pem)
    return start_s <= now_s <= end_s


def _damaged(path: Path, error: InvalidInput) -> StorageCorrupt:
    return StorageCorrupt(
        f"{path} is damaged: {error.message}",
        remedy="restore the file from a copy; or delete the node's swarm state with swarmpy "
        "leave --force and join again, which for the only manager needs a swarmpy backup",
    )
