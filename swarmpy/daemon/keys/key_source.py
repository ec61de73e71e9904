"""Where a node's own key is: the one that opens its files, and never lies beside them.

| source | the key is | after a boot |
|---|---|---|
| systemd | a credential of the unit: $CREDENTIALS_DIRECTORY/swarmpy-key | there |
| file | in a 0600 file of another directory | there |
| keyring | in the kernel's keyring | gone: the node waits for `swarmpy unlock` |
| passphrase | made from what somebody types | the same, unless SWARMPY_PASSPHRASE names a file |
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol, TypeAlias

from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.local_pb2 import (
    LOCK_KIND_NODE_KEY,
    LOCK_KIND_NONE,
    LOCK_KIND_PASSPHRASE,
    LockKind,
)
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security import kernel_keyring, systemd_credential
from swarmpy.security.node_key import (
    PASSPHRASE_FILE,
    key_in_file,
    keyring_description,
    passphrase_of_file,
)
from swarmpy.security.operator_keys import NODE_KEY
from swarmpy.security.passphrase import LOG_N, SALT_BYTES, key_of


@dataclass(frozen=True, slots=True)
class MadeKey:
    """A node's new key."""

    key: bytes = field(repr=False)
    salt: bytes = b""
    to_keep: str = field(default="", repr=False)
    """What the operator must write down: nobody else will have it after a boot."""


class KeySource(Protocol):
    """One place."""

    @property
    def name(self) -> str:
        """As the key file says it."""

    @property
    def lock_kind(self) -> LockKind.ValueType:
        """What people are asked for where `find` finds nothing."""

    def make(self, rng: random.Random) -> MadeKey:
        """Put a new key there. Raises SwarmPyError, OSError."""

    def find(self) -> bytes | None:
        """Return the key; None when somebody has to bring it.

        Raises:
            WrongState, PermissionDenied, InvalidInput: it should be there, and cannot be used.
        """

    def typed(self, text: str) -> bytes:
        """Return the key that somebody brought. Raises InvalidInput."""

    def keep(self, key: bytes) -> None:
        """Put back a key that somebody brought, if that is how it works."""

    def forget(self) -> None:
        """Remove the key for good."""


@dataclass(frozen=True, slots=True)
class FileSource:
    path: Path
    lock_kind: LockKind.ValueType = LOCK_KIND_NONE

    @property
    def name(self) -> str:
        return f"file:{self.path}"

    def make(self, rng: random.Random) -> MadeKey:
        if self.path.exists():
            raise WrongState(
                f"{self.path} exists: it may open another node's files",
                remedy="move it away, or give another place: --key-source file:PATH",
            )
        key, disk = NODE_KEY.create(rng), LocalDisk()
        try:
            disk.make_dir(self.path.parent)
            disk.replace(self.path, NODE_KEY.shown(key).encode() + b"\n")
        except OSError as error:
            raise WrongState(
                f"the node's key cannot be written to {self.path}: {error.strerror}",
                remedy="give another place: --key-source file:PATH",
            ) from error
        return MadeKey(key)

    def find(self) -> bytes | None:
        return key_in_file(self.path)

    def typed(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def keep(self, key: bytes) -> None:
        """Nothing: it is where it was."""

    def forget(self) -> None:
        LocalDisk().remove(self.path)


@dataclass(frozen=True, slots=True)
class CredentialSource:
    name: str = "systemd"
    lock_kind: LockKind.ValueType = LOCK_KIND_NONE

    def make(self, rng: random.Random) -> MadeKey:
        """Use the credential that is there; else make one, encrypted for this machine."""
        found = systemd_credential.passed()
        if found is not None:
            return MadeKey(found)
        return MadeKey(systemd_credential.make(rng))

    def find(self) -> bytes | None:
        found = systemd_credential.passed() or systemd_credential.decrypted()
        if found is None:
            raise WrongState(
                f"systemd has passed no credential {systemd_credential.NAME} to this process",
                remedy="start the node by its unit, with "
                f"LoadCredential={systemd_credential.NAME}:...; "
                "for a command, set CREDENTIALS_DIRECTORY to a directory that holds it",
            )
        return found

    def typed(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def keep(self, key: bytes) -> None:
        """Nothing: systemd passes it again."""

    def forget(self) -> None:
        systemd_credential.forget()


@dataclass(frozen=True, slots=True)
class KeyringSource:
    node_id: str
    name: str = "keyring"
    lock_kind: LockKind.ValueType = LOCK_KIND_NODE_KEY

    def make(self, rng: random.Random) -> MadeKey:
        key = NODE_KEY.create(rng)
        self.keep(key)
        return MadeKey(key, to_keep=NODE_KEY.shown(key))

    def find(self) -> bytes | None:
        return kernel_keyring.find(self._description)

    def typed(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def keep(self, key: bytes) -> None:
        kernel_keyring.put(self._description, key)

    def forget(self) -> None:
        kernel_keyring.remove(self._description)

    @property
    def _description(self) -> str:
        return keyring_description(self.node_id)


@dataclass(frozen=True, slots=True)
class PassphraseSource:
    salt: bytes
    passphrase: str = field(default="", repr=False)
    name: str = "passphrase"
    lock_kind: LockKind.ValueType = LOCK_KIND_PASSPHRASE
    scrypt_log_n: int = LOG_N
    """Of an existing key; a new one always gets `LOG_N`."""

    def make(self, rng: random.Random) -> MadeKey:
        salt, passphrase = rng.randbytes(SALT_BYTES), self.passphrase or passphrase_of_file()
        if passphrase is None:
            raise InvalidInput(
                "no passphrase was given",
                remedy=f"type one, or let {PASSPHRASE_FILE} name a file that holds it",
            )
        return MadeKey(key_of(passphrase, salt), salt)

    def find(self) -> bytes | None:
        passphrase = passphrase_of_file()
        return None if passphrase is None else key_of(passphrase, self.salt, self.scrypt_log_n)

    def typed(self, text: str) -> bytes:
        return key_of(text.rstrip("\n"), self.salt, self.scrypt_log_n)

    def keep(self, key: bytes) -> None:
        """Nothing: a passphrase is in people's heads."""

    def forget(self) -> None:
        """Nothing is kept."""


AnySource: TypeAlias = FileSource | CredentialSource | KeyringSource | PassphraseSource
