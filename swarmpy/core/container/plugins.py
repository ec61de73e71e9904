"""Which plugins of its engine a task needs: log drivers, and drivers of volumes."""

from __future__ import annotations

from swarmpy.core.model.pod import all_containers
from swarmpy.pb.objects_pb2 import Task

NO_LOG = "none"
"""Engines keep no log then, so they need no driver and name none."""


def plugins_of(task: Task) -> frozenset[str]:
    """Return the plugins that a node's engine must have, as `plugin_name` says them."""
    logs = {container.log_driver for container in all_containers(task.spec)} - {"", NO_LOG}
    found = [plugin_name("log", driver) for driver in logs]
    found += [plugin_name("volume", driver) for driver in task.volume_drivers]
    return frozenset(found)


def plugin_name(kind: str, driver: str) -> str:
    """Return "log/journald"; for engines `:latest` and no tag are the same."""
    return f"{kind}/{driver.removesuffix(':latest')}"
