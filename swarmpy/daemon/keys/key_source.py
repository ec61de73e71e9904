"""Sources of the node key, which unlocks a node's files and is stored apart from them.

| Source | Where the key is | After a reboot |
|---|---|---|
| systemd | a credential of the unit: $CREDENTIALS_DIRECTORY/swarmpy-key | available |
| file | a file with mode 0600 in another directory | available |
| keyring | the kernel keyring | lost: the node waits for `swarmpy unlock` |
| passphrase | derived from a passphrase | the same, unless SWARMPY_PASSPHRASE names a file |
"""

import random
from dataclasses import dataclass, field
from pathlib import Path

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
    keyring_description,
    read_key_file,
    read_passphrase_file,
)
from swarmpy.security.operator_keys import NODE_KEY
from swarmpy.security.passphrase import LOG_N, SALT_BYTES, derive_key


@dataclass(frozen=True, slots=True)
class NewNodeKey:
    """A newly created node key."""

    key: bytes = field(repr=False)
    salt: bytes = b""
    to_keep: str = field(default="", repr=False)
    """The key in text form, if the operator must save it because it is lost on reboot."""


@dataclass(frozen=True, slots=True)
class FileSource:
    path: Path
    lock_kind: LockKind.ValueType = LOCK_KIND_NONE

    @property
    def name(self) -> str:
        return f"file:{self.path}"

    def create(self, rng: random.Random) -> NewNodeKey:
        if self.path.exists():
            raise WrongState(
                f"{self.path} already exists and may be the key of another node",
                remedy="move the file, or choose another path: --key-source file:PATH",
            )
        key, disk = NODE_KEY.create(rng), LocalDisk()
        try:
            disk.make_dir(self.path.parent)
            disk.replace(self.path, NODE_KEY.format(key).encode() + b"\n")
        except OSError as error:
            raise WrongState(
                f"cannot write the node key to {self.path}: {error.strerror}",
                remedy="choose another path: --key-source file:PATH",
            ) from error
        return NewNodeKey(key)

    def find(self) -> bytes | None:
        return read_key_file(self.path)

    def from_input(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def store(self, key: bytes) -> None:
        """Do nothing: the key stays in its file."""

    def delete(self) -> None:
        LocalDisk().remove(self.path)


@dataclass(frozen=True, slots=True)
class CredentialSource:
    name: str = "systemd"
    lock_kind: LockKind.ValueType = LOCK_KIND_NONE

    def create(self, rng: random.Random) -> NewNodeKey:
        """Use the credential that systemd passed, or create one that is encrypted for this host."""
        found = systemd_credential.passed_key()
        if found is not None:
            return NewNodeKey(found)
        return NewNodeKey(systemd_credential.create(rng))

    def find(self) -> bytes | None:
        found = systemd_credential.passed_key() or systemd_credential.decrypt_key()
        if found is None:
            raise WrongState(
                f"systemd did not pass the credential {systemd_credential.NAME} to this process",
                remedy="start the node through its systemd unit, with "
                f"LoadCredential={systemd_credential.NAME}:...; "
                "for a command, set CREDENTIALS_DIRECTORY to a directory that contains it",
            )
        return found

    def from_input(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def store(self, key: bytes) -> None:
        """Do nothing: systemd passes the credential at each start."""

    def delete(self) -> None:
        systemd_credential.delete()


@dataclass(frozen=True, slots=True)
class KeyringSource:
    node_id: str
    name: str = "keyring"
    lock_kind: LockKind.ValueType = LOCK_KIND_NODE_KEY

    def create(self, rng: random.Random) -> NewNodeKey:
        key = NODE_KEY.create(rng)
        self.store(key)
        return NewNodeKey(key, to_keep=NODE_KEY.format(key))

    def find(self) -> bytes | None:
        return kernel_keyring.find(self._description)

    def from_input(self, text: str) -> bytes:
        return NODE_KEY.parse(text)

    def store(self, key: bytes) -> None:
        kernel_keyring.put(self._description, key)

    def delete(self) -> None:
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

    def create(self, rng: random.Random) -> NewNodeKey:
        salt, passphrase = rng.randbytes(SALT_BYTES), self.passphrase or read_passphrase_file()
        if passphrase is None:
            raise InvalidInput(
                "no passphrase was given",
                remedy=f"enter one, or set {PASSPHRASE_FILE} to a file that contains it",
            )
        return NewNodeKey(derive_key(passphrase, salt), salt)

    def find(self) -> bytes | None:
        passphrase = read_passphrase_file()
        return None if passphrase is None else derive_key(passphrase, self.salt, self.scrypt_log_n)

    def from_input(self, text: str) -> bytes:
        return derive_key(text.rstrip("\n"), self.salt, self.scrypt_log_n)

    def store(self, key: bytes) -> None:
        """Do nothing: a passphrase is never stored."""

    def delete(self) -> None:
        """Do nothing: there is no stored key."""


type AnySource = FileSource | CredentialSource | KeyringSource | PassphraseSource
"""A place where the node key is stored. The key file has its `name`.

`find` returns None if the operator has to enter a key of `lock_kind`, and raises if the key should
exist but cannot be used. `from_input` parses what was entered, and `store` may cache it.
"""
