"""Runs a function, or opens a connection, in a namespace of a running container."""

import asyncio
import errno
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Literal

from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.state import container_of
from swarmpy.system.linux import libc

CLONE_FS = 0x200


def run_in_namespace(
    inspected: Json, kind: Literal["mnt", "net"], work: Callable[[], None]
) -> None:
    """Run `work` on a thread that ends with it. `work` must not import modules. Needs root.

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


async def connect_inside(inspected: Json, port: int) -> socket.socket:
    """Connect to a TCP port on a container's localhost, as Kubernetes does, or else on its address.

    Without root, only the address is tried. Raises OSError.
    """
    targets: list[tuple[socket.socket, str]] = []

    def open_local() -> None:
        for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
            targets.append((socket.socket(family), host))

    with suppress(OSError):
        await asyncio.to_thread(run_in_namespace, inspected, "net", open_local)
    if address := container_of(inspected).address:
        targets.append((socket.socket(), address))
    errors: list[OSError] = []
    with ExitStack() as stack:
        for sock, _ in targets:
            stack.enter_context(sock)
        for sock, host in targets:
            sock.settimeout(0)
            try:
                await asyncio.get_running_loop().sock_connect(sock, (host, port))
            except OSError as error:
                errors.append(error)
            else:
                return sock.dup()
    raise errors[0] if errors else OSError(errno.ENETUNREACH, "the container has no address")
