"""Runs one node in the foreground until SIGTERM or SIGINT: `python -m swarmpy.daemon STATE_DIR`."""

import asyncio
import os
import resource
import signal
import sys
from pathlib import Path

import swarmpy.daemon.lean_imports  # noqa: F401
from swarmpy.daemon import config, systemd
from swarmpy.daemon.addresses import AddressMovedError
from swarmpy.daemon.gc_tuning import tune_gc
from swarmpy.daemon.heap import release_large_blocks
from swarmpy.daemon.keys.node_keys import repair_files
from swarmpy.daemon.lifecycle.processes import stop_traffic
from swarmpy.daemon.lifecycle.supervisor_link import SupervisorLink
from swarmpy.daemon.node import Node, RecoveryOverriddenError
from swarmpy.daemon.settings import load
from swarmpy.daemon.state_lock import lock_state_dir
from swarmpy.daemon.supervise import RESTART_SIGNAL
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.observe.logging import configure
from swarmpy.observe.thread_log_writer import ThreadLogWriter
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.event_loop import GrpcEventLoop
from swarmpy.system.watchdog import enable_stack_dump

OPEN_FILES = 65_536
SWITCH_INTERVAL_S = 0.001
"""How long Raft or the main loop waits for the GIL after each system call while another thread
encodes a large listing. Python's default is 5 ms.
"""
EXIT_INVALID_SETTINGS = 2
"""The exit code for invalid settings. A supervisor must not restart the daemon after it."""


async def run(state_dir: Path) -> bool:
    """Run the node until SIGTERM or SIGINT, which also end its traffic process, or a restart.

    Returns: whether it has to start again, after an address change or an overridden recovery.
    """
    supervisor = SupervisorLink(os.environ)
    repair_files(state_dir)
    settings = load(state_dir, LocalDisk())
    with lock_state_dir(settings.state_dir):
        settings, faults = await asyncio.to_thread(config.apply_or_keep, settings, LocalDisk())
        unit = systemd.unit_of(settings.state_dir).name if supervisor.is_systemd else ""
        node = Node(settings, unit, supervisor.notify, faults)
        if supervisor.supports_restart:
            loop = asyncio.get_running_loop()
            loop.add_signal_handler(RESTART_SIGNAL, node.restart_requested.set)
        starts_again = await _run(node)
        if not (starts_again or node.restart_requested.is_set()):
            await asyncio.to_thread(stop_traffic, settings.state_dir)
    return starts_again


async def _run(node: Node) -> bool:
    loop = asyncio.get_running_loop()
    stop_requested = asyncio.Event()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, stop_requested.set)
    try:
        await node.run(stop_requested)
    except BaseExceptionGroup as failures:
        if failures.subgroup((AddressMovedError, RecoveryOverriddenError)):
            return not stop_requested.is_set()
        expected, others = failures.split(SwarmPyError)
        if others is not None or expected is None:
            raise
        raise _first_error(expected) from failures
    return False


def _first_error(failures: BaseExceptionGroup[SwarmPyError]) -> SwarmPyError:
    failure = failures.exceptions[0]
    return _first_error(failure) if isinstance(failure, BaseExceptionGroup) else failure


def _raise_open_file_limit() -> None:
    """Raise the open file limit. The usual 1,024 is too low for the routers, which inherit it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, OPEN_FILES)), hard))


def main() -> int:
    configure(sys.stderr, os.environ, ThreadLogWriter)
    enable_stack_dump()
    tune_gc()
    release_large_blocks()
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    _raise_open_file_limit()
    environment = dict(os.environ)  # with the supervisor's variables
    try:
        with asyncio.Runner(loop_factory=GrpcEventLoop) as runner:
            starts_again = runner.run(run(Path(sys.argv[1])))
        if starts_again:
            os.execve(sys.executable, sys.orig_argv, environment)
    except SwarmPyError as error:
        sys.stderr.write(f"error: {error.message}\nhint: {error.remedy}\n")
        return EXIT_INVALID_SETTINGS if isinstance(error, InvalidInput) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
