"""Runs a function in the mount or network namespace of a running container. Needs root."""

from __future__ import annotations

import errno
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Literal

from swarmpy.linux import libc
from swarmpy.runtime.docker.config import Json

CLONE_FS = 0x200


def run_in_namespace(
    inspected: Json, kind: Literal["mnt", "net"], work: Callable[[], None]
) -> None:
    """Run `work` on a thread that ends with it. `work` must not import modules.

    Raises:
        OSError: the namespace cannot be entered, or `work` raised it.
    """
    process = Path("/proc", str(inspected["State"]["Pid"]))
    with (process / "ns" / kind).open("rb") as namespace:
        if inspected["Id"] not in (process / "cgroup").read_text():
            raise OSError(errno.ESRCH, "the container's process is not visible to the daemon")

        def enter() -> None:
            libc("unshare", CLONE_FS)  # otherwise all threads would change their root directory
            libc("setns", namespace.fileno(), 0)
            work()

        with ThreadPoolExecutor(1, "namespace") as thread:
            thread.submit(enter).result()
