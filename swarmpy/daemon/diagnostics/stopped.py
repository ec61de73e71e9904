"""Explains why a node's daemon does not run, or does not respond."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from swarmpy.client.transport.local import CALL_TIMEOUT_S
from swarmpy.core.cluster.slow_disk import REMEDY
from swarmpy.daemon import config
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.local_faults import disk_faults, invalid_configuration
from swarmpy.daemon.lifecycle.processes import listening_pid
from swarmpy.daemon.lifecycle.startup_log import last_exit, log_location
from swarmpy.daemon.settings import command_for, load
from swarmpy.errors import SwarmPyError
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.system.watchdog import read_sample


def stopped_conditions(state_dir: Path) -> Iterator[NodeCondition]:
    message, remedy = "the daemon is not running", command_for(state_dir, "start")
    if (failure := last_exit(state_dir)) is not None:
        message += f": {failure[0]}"
        remedy = f"{failure[1] or f'check {log_location(state_dir)}'}; then run: {remedy}"
    yield condition(Reason.STOPPED, message, remedy, needs_operator=True)
    yield from map(from_fault, disk_faults(state_dir))
    try:
        config.configured(load(state_dir, LocalDisk()))
    except SwarmPyError as error:
        fault = invalid_configuration(state_dir, error)
        fault.cause = error.message  # a stopped node runs with no settings
        yield from_fault(fault)


def unresponsive_condition(state_dir: Path, socket_path: Path) -> NodeCondition:
    """Return why the daemon has not responded to a call. Some rare writes block its event loop."""
    with suppress(OSError):
        pid = listening_pid(socket_path)
        if pid is not None and read_sample(pid).states.startswith("D"):  # its main thread
            message = (
                f"the daemon has not responded for {CALL_TIMEOUT_S:.0f} s, and waits for a disk, "
                f"most likely that of {state_dir}"
            )
            return condition(Reason.SLOW_DISK, message, REMEDY)
    remedy = command_for(state_dir, "restart")
    return condition(Reason.UNRESPONSIVE, "the daemon does not respond", remedy)
