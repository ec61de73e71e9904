"""Runs one worker: `python -m swarmpy.ingress.worker FD`, a socket to its daemon."""

from __future__ import annotations

import gc
import os
import socket
import sys
from functools import cache
from traceback import format_tb

from swarmpy.core.routes.passwords import load_hash_backends
from swarmpy.ingress.worker.access_log import AccessLog
from swarmpy.ingress.worker.control import Control
from swarmpy.ingress.worker.loop import IN, Loop
from swarmpy.ingress.worker.state import Router, Site
from swarmpy.linux import drop_privileges


def _tell_bug(error: Exception) -> None:
    """Without its message, which may quote a request."""
    where = "".join(format_tb(error.__traceback__))
    _tell_once(f"ingress_connection_crashed: {type(error).__name__}\n{where}")


@cache
def _tell_once(text: str) -> None:
    """Whoever has found a bug can meet it again and again."""
    sys.stderr.write(text)


def main() -> None:
    """Serve until the daemon closes the socket, or says so and all is done."""
    load_hash_backends()
    drop_privileges()  # the daemon opens all listening sockets and passes them in
    loop = Loop(_tell_bug)
    site = Site(seed=int.from_bytes(os.urandom(4)))
    router = Router(loop, site, AccessLog(), prefix=os.urandom(5).hex().encode())
    end = socket.socket(fileno=int(sys.argv[1]))
    end.setblocking(False)
    loop.add(Control(router, end), IN)
    gc.collect()
    gc.freeze()  # what is here stays: no collection needs to look at it again
    loop.run()


main()
