"""Announces a restart from the command line, for a daemon that is too old to do it itself."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from swarmpy.agent.restart import announce_restart
from swarmpy.daemon.clock import SystemClock
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.lifecycle import processes
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.grpc_transport import GrpcTransport
from swarmpy.security.node_identity import NodeIdentity, StoredIdentity

REPEAT_S: Final = 0.5


@contextlib.contextmanager
def announcing(
    settings: Settings, daemon_pid: int, stop: Callable[[], None], warn: Callable[[str], None]
) -> Iterator[None]:
    """Call `stop`, and keep the managers from declaring the node down during the block."""
    try:
        identity = stored_identity(settings.state_dir)
    except SwarmPyError as error:
        warn(f"cannot announce the restart, so this node's tasks may be replaced: {error.message}")
        stop()
        yield
        return
    stop()
    is_over = threading.Event()
    work = _announce_until(is_over, settings, identity, daemon_pid)
    thread = threading.Thread(target=asyncio.run, args=(work,), name="announcer")
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def stored_identity(state_dir: Path) -> NodeIdentity:
    stored = StoredIdentity.load(LocalDisk(), state_dir)
    if stored is None:
        raise WrongState(f"{state_dir} contains no certificate")
    return stored.open()


async def _announce_until(
    is_over: threading.Event, settings: Settings, identity: NodeIdentity, daemon_pid: int
) -> None:
    clock, transport = SystemClock(), GrpcTransport(lambda: identity)
    managers = KnownManagers(LocalDisk(), settings.state_dir).api_addresses()

    async def announce() -> None:
        # Until it has exited, the old daemon may open a session, which ends the announcement.
        while True:
            await announce_restart(transport, managers, clock)
            if not processes.is_alive(daemon_pid):
                return
            await clock.sleep(REPEAT_S)

    task = asyncio.create_task(announce())
    await asyncio.to_thread(is_over.wait)
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
