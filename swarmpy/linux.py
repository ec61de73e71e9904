"""What Linux can, and Python does not offer, or not in every build.

Portable ones, such as conda's, are made against an old C library, and lack `os.memfd_create` and
`os.pidfd_open` wherever they run. Everything here raises OSError.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_MFD_CLOEXEC: Final = 1
_CALLS: Final = {
    "add_key": (248, 217),
    "bpf": (321, 280),
    "io_destroy": (207, 1),
    "io_getevents": (208, 4),
    "io_setup": (206, 0),
    "io_submit": (209, 2),
    "keyctl": (250, 219),
}
"""Their numbers on x86_64, and in asm-generic/unistd.h."""
_COLUMNS: Final = {"x86_64": 0, "aarch64": 1, "riscv64": 1}
_COLUMN: Final = _COLUMNS.get(os.uname().machine) if sys.maxsize > 1 << 32 else None
_PIDFD_OPEN: Final = 434
"""Calls this young have one number on all of them, and on others."""


def libc(function: str, *arguments: object) -> int:
    """Return what a function of the C library does that fails with -1 and errno."""
    result: int = getattr(_LIBC, function)(*arguments)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def syscall(name: str, *arguments: object) -> int:
    """Return what the kernel answers to a call that the C library has no function for.

    Numbers are passed as C's `int`; a wider one has to be a `ctypes.c_ulong`.
    """
    if _COLUMN is None:
        raise OSError(errno.ENOSYS, f"{name} is not known on this processor")
    return libc("syscall", _CALLS[name][_COLUMN], *arguments)


def pidfd_open(pid: int) -> int:
    """Return a descriptor that can be read once a process has ended."""
    return libc("syscall", _PIDFD_OPEN, pid, 0)


@contextmanager
def memory_file(data: bytes) -> Iterator[str]:
    """Give the path of a file that is on no disk, for libraries that read from files only."""
    with open(libc("memfd_create", b"swarmpy", _MFD_CLOEXEC), "wb") as file:
        file.write(data)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"


def claim(name: str) -> socket.socket:
    """Return what one process of a network namespace can have, until it closes that or ends."""
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.bind(f"\0swarmpy-{name}")
    except OSError:
        sock.close()
        raise
    return sock
