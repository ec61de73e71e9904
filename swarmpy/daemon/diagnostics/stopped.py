"""Explains why a node's daemon does not run."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from swarmpy.daemon import config
from swarmpy.daemon.diagnostics.conditions import Reason, condition, from_fault
from swarmpy.daemon.diagnostics.local_faults import disk_faults, invalid_configuration
from swarmpy.daemon.lifecycle.startup_log import last_exit, log_location
from swarmpy.daemon.settings import command_for, load
from swarmpy.errors import SwarmPyError
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.raft.storage.disk import LocalDisk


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
