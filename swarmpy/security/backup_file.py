"""The backup file format: the swarm's whole state, encrypted and checksummed."""

import hashlib
import random
from dataclasses import dataclass, field
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from google.protobuf.message import DecodeError

from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.keys_pb2 import (
    BACKUP_KEY_KIND_PASSPHRASE,
    BACKUP_KEY_KIND_RECOVERY_KEY,
    BackupContent,
    BackupFile,
    BackupHeader,
)
from swarmpy.security.operator_keys import RECOVERY_KEY
from swarmpy.security.passphrase import (
    ACCEPTED_LOG_N,
    FORMAT_1_LOG_N,
    LOG_N,
    SALT_BYTES,
    derive_key,
)

MAGIC: Final = b"SwarmPy backup\n"
FORMAT: Final = 2
"""Adds the scrypt cost. A backup under a recovery key has none, and is written as format 1."""
NONCE_BYTES: Final = 12


@dataclass(frozen=True, slots=True)
class BackupKey:
    """A backup's encryption key: derived from a passphrase, or a generated recovery key."""

    key: bytes = field(repr=False)
    salt: bytes = b""
    """Empty for a recovery key."""

    @staticmethod
    def from_passphrase(passphrase: str, rng: random.Random) -> BackupKey:
        """Raises InvalidInput if the passphrase is too short or too long."""
        salt = rng.randbytes(SALT_BYTES)
        return BackupKey(derive_key(passphrase, salt), salt)

    @staticmethod
    def create(rng: random.Random) -> BackupKey:
        return BackupKey(RECOVERY_KEY.create(rng))


def encode(
    content: BackupContent, cluster_id: str, made_at_ms: int, key: BackupKey, rng: random.Random
) -> bytes:
    """Return the file's bytes."""
    kind = BACKUP_KEY_KIND_PASSPHRASE if key.salt else BACKUP_KEY_KIND_RECOVERY_KEY
    file_format, nonce = FORMAT if key.salt else 1, rng.randbytes(NONCE_BYTES)
    header = BackupHeader(
        cluster_id=cluster_id,
        made_at_ms=made_at_ms,
        key_kind=kind,
        salt=key.salt,
        nonce=nonce,
        scrypt_log_n=LOG_N if key.salt else 0,
    ).SerializeToString(deterministic=True)
    sealed = AESGCM(key.key).encrypt(
        nonce, content.SerializeToString(), _associated_data(file_format, header)
    )
    file = BackupFile(
        format=file_format, header=header, sealed=sealed, sha256=_checksum(header, sealed)
    )
    return MAGIC + file.SerializeToString(deterministic=True)


class EncryptedBackup:
    """A backup that has been parsed but not decrypted."""

    def __init__(self, name: str, data: bytes) -> None:
        """Raises InvalidInput if the data is not a backup, is damaged, or has a newer format."""
        self._name = name
        if not data.startswith(MAGIC):
            raise InvalidInput(f"{name} is not a SwarmPy backup")
        try:
            file = BackupFile.FromString(data.removeprefix(MAGIC))
        except DecodeError as error:
            raise self._damaged() from error
        if file.format > FORMAT:
            raise InvalidInput(
                f"{name} was written by a newer swarmpy (format {file.format})",
                remedy="install the version of swarmpy that wrote it, or a newer one",
                fields={"format": str(file.format)},
            )
        if not file.format or file.sha256 != _checksum(file.header, file.sealed):
            raise self._damaged()
        try:
            self.header = BackupHeader.FromString(file.header)
        except DecodeError as error:
            raise self._damaged() from error
        self._log_n = FORMAT_1_LOG_N if file.format == 1 else self.header.scrypt_log_n
        if self._log_n not in ACCEPTED_LOG_N or len(self.header.nonce) != NONCE_BYTES:
            raise self._damaged()
        self._aad = _associated_data(file.format, file.header)
        self._sealed = file.sealed

    @property
    def needs_passphrase(self) -> bool:
        return self.header.key_kind == BACKUP_KEY_KIND_PASSPHRASE

    def open(self, secret: str) -> BackupContent:
        """Decrypt the backup with a passphrase or a recovery key.

        Raises:
            PermissionDenied: the passphrase or key is wrong.
            InvalidInput: the recovery key is malformed.
        """
        if self.needs_passphrase:
            key = derive_key(secret, self.header.salt, self._log_n)
        else:
            key = RECOVERY_KEY.parse(secret)
        try:
            plain = AESGCM(key).decrypt(self.header.nonce, self._sealed, self._aad)
        except InvalidTag as error:
            kind_name = "passphrase" if self.needs_passphrase else "recovery key"
            raise PermissionDenied(
                f"wrong {kind_name} for {self._name}",
                remedy="use the one that was entered or shown when the backup was created",
            ) from error
        return BackupContent.FromString(plain)

    def _damaged(self) -> InvalidInput:
        return InvalidInput(
            f"{self._name} is damaged or incomplete", remedy="use another copy of the backup"
        )


def _checksum(header: bytes, sealed: bytes) -> bytes:
    return hashlib.sha256(len(header).to_bytes(8, "big") + header + sealed).digest()


def _associated_data(file_format: int, header: bytes) -> bytes:
    return b"swarmpy backup %d\0" % file_format + header
