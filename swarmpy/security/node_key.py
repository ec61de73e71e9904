"""Finds an existing node key without a prompt, for programs that read a state directory."""

import os
import random
from pathlib import Path
from typing import Final

from swarmpy.errors import InvalidInput, PermissionDenied, SwarmPyError, WrongState
from swarmpy.security import kernel_keyring, systemd_credential
from swarmpy.security.key_file import KeyFileHeader, WrappedKeyRing, source_name
from swarmpy.security.operator_keys import NODE_KEY
from swarmpy.security.passphrase import derive_key
from swarmpy.security.sealed import FileCipher

NODE_RING_FILE: Final = "node-keys.pb"
PASSPHRASE_FILE: Final = "SWARMPY_PASSPHRASE"  # noqa: S105  an environment variable
GROUP_AND_OTHER_BITS: Final = 0o077


def find_seal(state_dir: Path, node_id: str) -> FileCipher | None:
    """Return the cipher for a node's files, or None if its key is not available to this process.

    Raises:
        SwarmPyError: the key or the key ring exists but cannot be used.
    """
    path = state_dir / NODE_RING_FILE
    try:
        data = path.read_bytes()
    except OSError:
        return None
    ring = WrappedKeyRing.parse(path, data, node_id=node_id, purpose="node")
    key = _find_key(ring.label)
    return None if key is None else FileCipher(ring.open(key), node_id, random.SystemRandom())


def key_source_name(state_dir: Path) -> str | None:
    """Return the name of a node's key source, or None if its key file cannot be read."""
    try:
        return source_name(state_dir / NODE_RING_FILE)
    except OSError, SwarmPyError:
        return None


def _find_key(label: KeyFileHeader) -> bytes | None:
    kind, _, path = label.source.partition(":")
    if kind == "file":
        return read_key_file(Path(path))
    if kind == "systemd":
        return systemd_credential.passed_key() or systemd_credential.decrypt_key()
    if kind == "keyring":
        return kernel_keyring.find(keyring_description(label.node_id))
    if kind == "passphrase" and (passphrase := read_passphrase_file()) is not None:
        return derive_key(passphrase, label.salt, label.scrypt_log_n)
    return None


def keyring_description(node_id: str) -> str:
    """Return the name of a node's key in the kernel keyring."""
    return f"swarmpy:{node_id}"


def read_key_file(path: Path) -> bytes:
    """Return the node key in a file. Raises WrongState, PermissionDenied or InvalidInput."""
    try:
        mode, text = path.stat().st_mode, path.read_bytes()
    except OSError as error:
        raise WrongState(
            f"cannot read the node key file {path}: {error.strerror}",
            remedy="restore the file, or remove this node from the swarm and join it again",
        ) from error
    if mode & GROUP_AND_OTHER_BITS:
        raise PermissionDenied(f"{path} is accessible to other users", remedy=f"chmod 600 {path}")
    return NODE_KEY.parse(text.decode(errors="replace"))


def read_passphrase_file() -> str | None:
    """Return the passphrase in the file named by SWARMPY_PASSPHRASE, or None if that is unset."""
    path = os.environ.get(PASSPHRASE_FILE, "")
    if not path:
        return None
    try:
        return Path(path).read_text(encoding="utf-8").rstrip("\n")
    except (OSError, UnicodeDecodeError) as error:
        raise InvalidInput(
            f"cannot read {path}, which {PASSPHRASE_FILE} points to: {error}",
            remedy="set it to a file that contains the passphrase",
        ) from error
