"""Creates network namespaces, and moves the current thread into one temporarily, without
forking.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from swarmpy.system.linux import libc

CLONE_NEWNET: Final = 0x4000_0000
MS_BIND: Final = 4096
MNT_DETACH: Final = 2
CURRENT: Final = Path("/proc/thread-self/ns/net")
DIRECTORY: Final = Path("/run/netns")
"""Where `ip netns` stores named namespaces."""


@contextlib.contextmanager
def inside(name: str | Path | None) -> Iterator[None]:
    """Enter a namespace, given by name or path, for the block. None stays in the current one.

    Sockets created in the block remain in that namespace.

    Raises:
        OSError: the namespace does not exist, or permission is denied.
    """
    if name is None:
        yield
        return
    with (DIRECTORY / name).open() as target, _restore_namespace():
        libc("setns", target.fileno(), CLONE_NEWNET)
        yield


def namespace_path(name: str | None) -> Path:
    """Return the file of a named namespace, or of this thread's namespace for None."""
    return CURRENT if name is None else DIRECTORY / name


def exists(name: str) -> bool:
    """Return whether the namespace exists. A leftover file does not count."""
    try:
        with inside(name):
            return True
    except OSError:
        return False


def create(name: str) -> None:
    """Create a persistent namespace, as `ip netns add` does.

    Raises:
        OSError: permission is denied.
    """
    DIRECTORY.mkdir(exist_ok=True)
    path = DIRECTORY / name
    path.touch(mode=0o444)
    with _restore_namespace():
        libc("unshare", CLONE_NEWNET)
        libc("mount", bytes(CURRENT), bytes(path), b"none", MS_BIND, None)


def create_anonymous() -> int:
    """Return the descriptor of a new namespace, which lives until it and its sockets are closed.

    Raises:
        OSError: permission is denied.
    """
    with _restore_namespace():
        libc("unshare", CLONE_NEWNET)
        return os.open(CURRENT, os.O_RDONLY)


def remove(name: str) -> None:
    """Delete a namespace and everything in it. Does nothing if it does not exist."""
    path = DIRECTORY / name
    with contextlib.suppress(OSError):
        libc("umount2", bytes(path), MNT_DETACH)
    path.unlink(missing_ok=True)


@contextlib.contextmanager
def _restore_namespace() -> Iterator[None]:
    with CURRENT.open() as original:
        try:
            yield
        finally:
            libc("setns", original.fileno(), CLONE_NEWNET)
