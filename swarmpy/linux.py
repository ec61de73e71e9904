"""Calls of the kernel that Python does not have, or not in every build.

Those of conda and uv are made against an old C library, and lack `os.memfd_create` and
`os.pidfd_open` wherever they run. Everything here raises OSError.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_MFD_CLOEXEC: Final = 1
_PIDFD_OPEN: Final = 434
"""Calls this young have one number on all processors."""


def libc(function: str, *arguments: object) -> int:
    """Return what a function of the C library does that fails with -1 and errno."""
    result: int = getattr(_LIBC, function)(*arguments)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def syscall(*arguments: object) -> int:
    """Return what the kernel answers to a call's number and its arguments."""
    return libc("syscall", *[ctypes.c_long(a) if isinstance(a, int) else a for a in arguments])


def pidfd_open(pid: int) -> int:
    """Return a descriptor that can be read once a process has ended."""
    return syscall(_PIDFD_OPEN, pid, 0)


@contextmanager
def memory_file(data: bytes) -> Iterator[str]:
    """Give the path of a file that is on no disk, for libraries that read from files only."""
    with open(libc("memfd_create", b"swarmpy", _MFD_CLOEXEC), "wb") as file:
        file.write(data)
        file.flush()
        yield f"/proc/self/fd/{file.fileno()}"
