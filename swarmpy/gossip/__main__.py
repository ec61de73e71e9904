"""Entry point of the gossip process: `python -m swarmpy.gossip FD`. See process.py."""

import asyncio
import gc
import signal
import socket
import sys

from swarmpy.gossip.process import run
from swarmpy.system.linux import drop_privileges


def main() -> None:
    # Ctrl-C and `systemctl stop` may signal this process too, but only the daemon should stop it.
    # The other two get handlers once the member runs.
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(signum, signal.SIG_IGN)
    sock = socket.socket(fileno=int(sys.argv[1]))
    sock.setblocking(False)
    gc.freeze()  # imported objects live forever, so exclude them from garbage collection
    asyncio.run(run(sock, on_bound=drop_privileges))


if __name__ == "__main__":
    main()
