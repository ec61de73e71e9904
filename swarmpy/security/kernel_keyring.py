"""Stores a key in the user's kernel keyring, which is never on disk and is lost on reboot.

It makes the system calls directly, because `keyctl` and libkeyutils are not installed on every
host. Source: keyctl(2), add_key(2), user-keyring(7).
"""

import ctypes
import errno
import sys
from typing import Final

from swarmpy.errors import WrongState

_USER_KEYRING: Final = -4
_SETPERM: Final = 5
_UNLINK: Final = 9
_SEARCH: Final = 10
_READ: Final = 11
_PERMISSIONS: Final = 0x3F3F0000
"""All permissions for the possessor and the user: a service's session does not possess the key."""
_BYTES_MAX: Final = 4096


def syscall(name: str, *arguments: object) -> int:
    """Clients on any system import this module with the identity, so Linux is needed only here."""
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "the kernel keyring needs Linux")
    from swarmpy.system import linux  # noqa: PLC0415

    return linux.syscall(name, *arguments)


def put(name: str, key: bytes) -> None:
    """Store a key under a name, replacing any existing one. Raises WrongState."""
    try:
        serial = syscall("add_key", b"user", name.encode(), key, len(key), _USER_KEYRING)
        syscall("keyctl", _SETPERM, serial, _PERMISSIONS)
    except OSError as error:
        raise _keyring_error(error) from error


def find(name: str) -> bytes | None:
    """Return the key with this name, or None. Raises WrongState."""
    serial = _search(name)
    if serial is None:
        return None
    buffer = ctypes.create_string_buffer(_BYTES_MAX)
    size = syscall("keyctl", _READ, serial, buffer, _BYTES_MAX)
    return buffer.raw[:size]


def remove(name: str) -> None:
    """Remove a key if it exists. Raises WrongState."""
    serial = _search(name)
    if serial is not None:
        syscall("keyctl", _UNLINK, serial, _USER_KEYRING)


def _search(name: str) -> int | None:
    try:
        return syscall("keyctl", _SEARCH, _USER_KEYRING, b"user", name.encode(), 0)
    except OSError as error:
        if error.errno in {errno.ENOKEY, errno.EKEYREVOKED, errno.EKEYEXPIRED}:
            return None
        raise _keyring_error(error) from error


def _keyring_error(error: OSError) -> WrongState:
    return WrongState(
        f"cannot use the kernel keyring: {error.strerror}",
        remedy="choose another source: --key-source file, systemd or passphrase",
    )
