"""Makes network namespaces, and lets one thread work in another one for a moment. Nothing forks."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from swarmpy.linux import libc

CLONE_NEWNET: Final = 0x4000_0000
MS_BIND: Final = 4096
MNT_DETACH: Final = 2
HERE: Final = Path("/proc/thread-self/ns/net")
DIRECTORY: Final = Path("/run/netns")
"""Where `ip netns` keeps them, by name."""


@contextlib.contextmanager
def inside(name: str | Path | None) -> Iterator[None]:
    """Be in the namespace of a name, or of a file's path, or stay where this thread is. Sockets
    that are made here stay there.

    Raises:
        OSError: there is none, or this process may not.
    """
    if name is None:
        yield
        return
    with (DIRECTORY / name).open() as there, _back_again():
        libc("setns", there.fileno(), CLONE_NEWNET)
        yield


def place_of(name: str | None) -> Path:
    """Return the file that is a namespace: by name, or this thread's."""
    return HERE if name is None else DIRECTORY / name


def exists(name: str) -> bool:
    """Say whether there is such a namespace, and not only a file that was one."""
    try:
        with inside(name):
            return True
    except OSError:
        return False


def create(name: str) -> None:
    """Make a namespace as `ip netns add` does: it stays until somebody removes it.

    Raises:
        OSError: this process may not.
    """
    DIRECTORY.mkdir(exist_ok=True)
    place = DIRECTORY / name
    place.touch(mode=0o444)
    with _back_again():
        libc("unshare", CLONE_NEWNET)
        libc("mount", bytes(HERE), bytes(place), b"none", MS_BIND, None)


def unnamed() -> int:
    """Return a descriptor of a new namespace, which ends with it and with the sockets in it.

    Raises:
        OSError: this process may not.
    """
    with _back_again():
        libc("unshare", CLONE_NEWNET)
        return os.open(HERE, os.O_RDONLY)


def remove(name: str) -> None:
    """Forget a namespace; what is in it goes with it. None there: nothing happens."""
    place = DIRECTORY / name
    with contextlib.suppress(OSError):
        libc("umount2", bytes(place), MNT_DETACH)
    place.unlink(missing_ok=True)


@contextlib.contextmanager
def _back_again() -> Iterator[None]:
    with HERE.open() as here:
        try:
            yield
        finally:
            libc("setns", here.fileno(), CLONE_NEWNET)
