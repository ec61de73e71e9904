"""Reads the identity (key and certificates) that a client presents to remote managers."""

from pathlib import Path

from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.security.node_identity import ADMIN_REMEDY, IDENTITY_FILE, NodeIdentity, StoredIdentity

FILE_BYTES = 64 * 1024


def read_identity(path: Path) -> NodeIdentity:
    """Read an identity from a file, or from a directory such as a node's state directory.

    A node's sealed key is decrypted with its node key, if this process has access to that.

    Raises:
        InvalidInput: the identity is missing or unusable.
    """
    stored = read_stored_identity(path)
    try:
        return stored.open()
    except SwarmPyError as error:
        raise InvalidInput(error.message, remedy=ADMIN_REMEDY) from error


def read_stored_identity(path: Path) -> StoredIdentity:
    """Return the public part of an identity, without decrypting its key. Raises InvalidInput."""
    if "PRIVATE KEY" in str(path):  # the errors below print the path, and CI keeps them in a log
        raise InvalidInput(
            "the identity is the text of a key, not the path of a file",
            remedy="write it to a file, and set SWARMPY_IDENTITY to that file's path",
        )
    if path.is_dir():
        path /= IDENTITY_FILE
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES)
    except OSError as error:
        raise InvalidInput(
            f"{path}: {error.strerror}",
            remedy="set SWARMPY_IDENTITY to a file that contains a key and its certificates",
        ) from error
    try:
        return StoredIdentity.parse(path, data)
    except InvalidInput as error:
        raise InvalidInput(f"{path}: {error.message}", remedy=error.remedy) from error
