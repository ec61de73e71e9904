"""An exclusive lock on a state directory."""

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

from swarmpy.errors import WrongState


@contextlib.contextmanager
def lock_state_dir(state_dir: Path) -> Iterator[None]:
    """Lock the directory for the block. The kernel releases the lock if the process exits.

    Raises:
        WrongState: another process holds the lock, which means that the daemon is running.
    """
    descriptor = os.open(state_dir, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise WrongState(
                f"the daemon for {state_dir} is running",
                remedy="stop it first: swarmpy stop",
            ) from error
        yield
    finally:
        os.close(descriptor)
