"""What a node, or an account, shows to others: one file with a key and its certificates."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization

from swarmpy.errors import InvalidInput, StorageCorrupt
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.seams import Disk
from swarmpy.security.certificates import read_certificate, subject_of
from swarmpy.security.keys import pem_of_key, read_key

IDENTITY_FILE: Final = "node.pem"


@dataclass(frozen=True, slots=True)
class NodeIdentity:
    """What a node shows to others: its key, its certificate, and the authority of both."""

    node_id: str
    cluster_id: str
    role: NodeRole.ValueType
    certificate_pem: bytes = field(repr=False)
    key_pem: bytes = field(repr=False)
    ca_certificate_pem: bytes = field(repr=False)

    @classmethod
    def read(cls, certificate_pem: bytes, key_pem: bytes, ca_certificate_pem: bytes) -> Self:
        """Make an identity of its three parts.

        Raises:
            InvalidInput: one cannot be read, or they do not belong together.
        """
        certificate = read_certificate(certificate_pem)
        if read_key(key_pem).public_key() != certificate.public_key():
            raise InvalidInput("the node's key is not the one of its certificate")
        try:
            certificate.verify_directly_issued_by(read_certificate(ca_certificate_pem))
        except (InvalidSignature, ValueError, TypeError) as error:
            raise InvalidInput("the node's certificate is of another swarm") from error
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
        """When the certificate ends, in seconds since the Unix epoch."""
        return read_certificate(self.certificate_pem).not_valid_after_utc.timestamp()

    def is_valid_at(self, now_s: float) -> bool:
        """Return whether `now_s` lies within the certificate's validity period."""
        valid_from_s = read_certificate(self.certificate_pem).not_valid_before_utc.timestamp()
        return valid_from_s <= now_s <= self.expires_at_s

    @property
    def pem(self) -> bytes:
        """The key, its certificate and the authority's, as a file holds them."""
        return b"".join((self.key_pem, self.certificate_pem, self.ca_certificate_pem))

    def save(self, disk: Disk, directory: Path) -> None:
        """Write the identity, mode 0600. One file: its parts can never disagree."""
        disk.make_dir(directory)
        disk.replace(directory / IDENTITY_FILE, self.pem)

    @classmethod
    def load(cls, disk: Disk, directory: Path) -> Self | None:
        """Return what was saved; None when nothing was.

        Raises:
            StorageCorrupt: the file is there and cannot be used.
        """
        path = directory / IDENTITY_FILE
        try:
            data = disk.read(path)
        except FileNotFoundError:
            return None
        try:
            certificate, ca = (
                item.public_bytes(serialization.Encoding.PEM)
                for item in x509.load_pem_x509_certificates(data)
            )
            return cls.read(certificate, pem_of_key(read_key(data)), ca)
        except (InvalidInput, ValueError) as error:
            raise StorageCorrupt(
                f"{path} is damaged: {error}",
                remedy="swarmpy leave --force, then join again with a new token",
            ) from error
