"""Worker entry point: `python -m swarmpy.ingress.worker FD`, where FD is the control socket."""

import array  # noqa: F401  socket.recv_fds imports it on first use, after privileges are dropped
import gc
import os
import socket
import sys
import time
from functools import cache
from traceback import format_tb

from swarmpy.core.routes.passwords import load_hash_backends
from swarmpy.ingress.worker.access_log import AccessLog
from swarmpy.ingress.worker.control import ControlConnection
from swarmpy.ingress.worker.loop import IN, Loop
from swarmpy.ingress.worker.state import RouteConfig, WorkerState
from swarmpy.system.linux import drop_privileges


def _log_crash(error: Exception) -> None:
    """Log the traceback without the error message, which may quote a request."""
    where = "".join(format_tb(error.__traceback__))
    _log_once(f"ingress_connection_crashed: {type(error).__name__}\n{where}")


@cache
def _log_once(text: str) -> None:
    """Write each text only once, because a client can trigger a bug repeatedly."""
    sys.stderr.write(text)


def main() -> None:
    """Serve until the parent closes the control socket or a drain completes."""
    load_hash_backends()
    drop_privileges()  # the parent opens all listening sockets and passes them in
    loop = Loop(_log_crash)
    config = RouteConfig(seed=int.from_bytes(os.urandom(4)))
    access_log = AccessLog(time.time)  # noqa: TID251  a Clock would load asyncio
    router = WorkerState(loop, config, access_log, prefix=os.urandom(5).hex().encode())
    control_socket = socket.socket(fileno=int(sys.argv[1]))
    control_socket.setblocking(False)
    loop.add(ControlConnection(router, control_socket), IN)
    gc.collect()
    gc.freeze()  # these objects are permanent, so exclude them from collections
    loop.run()


main()
