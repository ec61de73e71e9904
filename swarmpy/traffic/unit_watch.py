"""Notices `systemctl stop` while the daemon is down, when systemd has no process to signal."""

import subprocess
from collections.abc import Collection
from typing import Final

RESTART_STATUS: Final = 140
"""The exit status of unit_main.sh in a planned restart, during which the unit may be inactive."""
RESTART_POLLS: Final = 120
STOP_POLLS: Final = 2
"""A unit is also briefly inactive before systemd restarts it."""


def inactive_polls_max(properties: Collection[str]) -> int | None:
    """Return after how many polls in this state the node counts as stopped; None for never."""
    is_inactive = "ActiveState=inactive" in properties or "ActiveState=failed" in properties
    if not is_inactive or {"Job=", "Job=0"}.isdisjoint(properties):
        return None
    return RESTART_POLLS if f"ExecMainStatus={RESTART_STATUS}" in properties else STOP_POLLS


def read_unit(unit: str) -> list[str]:
    """Return the unit's properties; none if systemd does not respond. Blocks."""
    argv = ["systemctl", "show", "--all", "--property=ActiveState,Job,ExecMainStatus", unit]
    try:
        return subprocess.check_output(argv, text=True, timeout=5).split()
    except OSError, subprocess.SubprocessError:
        return []
