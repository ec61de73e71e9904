"""`python -m swarmpy.traffic STATE_DIR`. Its stdin is a socket to the daemon that starts it."""

import asyncio
import contextlib
import gc
import os
import signal
import socket
import sys
from pathlib import Path

import swarmpy.traffic.lean_imports  # noqa: F401

# isort: split
import structlog

from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.lifecycle import processes
from swarmpy.observe.logging import configure
from swarmpy.system.listening_sockets import ListeningSockets
from swarmpy.system.watchdog import enable_stack_dump
from swarmpy.traffic.channel import Channel, peer_pid
from swarmpy.traffic.handover import Predecessor
from swarmpy.traffic.process import TrafficProcess

log = structlog.get_logger()


def _predecessor(state_dir: Path, sockets: ListeningSockets) -> Predecessor | None:
    try:
        return Predecessor.connect(state_dir, sockets)
    except OSError as error:
        log.warning("takeover_failed", error=str(error))
        processes.stop_traffic(state_dir)
        return None


async def run(state_dir: Path, sock: socket.socket) -> None:
    channel, sockets = Channel(sock), ListeningSockets()
    try:
        _, hello = await channel.receive()
    except ConnectionError:
        return
    predecessor = _predecessor(state_dir, sockets)
    process = TrafficProcess(state_dir, hello, SystemClock(), sockets, predecessor)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, process.stop_requested.set)
    await process.run(channel, peer_pid(sock))


def main() -> None:
    state_dir = Path(sys.argv[1])
    configure(sys.stderr, os.environ)
    enable_stack_dump()
    sock = socket.socket(fileno=os.dup(0))
    os.dup2(1, 0)  # /dev/null, so that child processes do not inherit the socket
    gc.collect()
    gc.freeze()
    gc.set_threshold(2000)  # importing swarmpy.daemon has raised it
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):  # no inode is free; it then ends with its daemon
            stack.enter_context(processes.registered_for_traffic(state_dir))
        asyncio.run(run(state_dir, sock))


if __name__ == "__main__":
    main()
