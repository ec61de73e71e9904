"""Runs a node's daemon as a systemd service."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from swarmpy.daemon.settings import Settings
from swarmpy.errors import WrongState
from swarmpy.security import systemd_credential

UNIT = Path("/etc/systemd/system/swarmpy.service")


def is_available() -> bool:
    """Return whether this host runs systemd and this process may install a unit."""
    return Path("/run/systemd/system").is_dir() and os.geteuid() == 0


def unit(settings: Settings) -> str:
    """Return the unit file. KillMode=process keeps containers running when the daemon stops."""
    credential = ""
    if systemd_credential.exists():
        credential = (
            f"LoadCredentialEncrypted={systemd_credential.NAME}:{systemd_credential.STORE}\n"
        )
    return f"""[Unit]
Description=SwarmPy node
After=network-online.target docker.service
Wants=network-online.target

[Service]
ExecStart={sys.executable} -m swarmpy.daemon {settings.state_dir}
Restart=on-failure
RestartPreventExitStatus=2
RestartSec=1
KillMode=process
LimitNOFILE=65536
RuntimeDirectory=swarmpy
RuntimeDirectoryPreserve=yes
{credential}
[Install]
WantedBy=multi-user.target
"""


def install(settings: Settings) -> None:
    """Write the unit, and start it now and at every boot."""
    UNIT.write_text(unit(settings))
    _systemctl("daemon-reload")
    _systemctl("enable", "--now", UNIT.name)


def stop() -> None:
    """Stop the daemon and keep its unit."""
    if UNIT.exists():
        _systemctl("stop", UNIT.name)


def remove() -> None:
    """Stop the daemon and remove its unit."""
    if UNIT.exists():
        _systemctl("disable", "--now", UNIT.name)
        UNIT.unlink()
        _systemctl("daemon-reload")


def _systemctl(*argv: str) -> None:
    result = subprocess.run(["systemctl", *argv], capture_output=True, text=True, check=False)
    if result.returncode:
        raise WrongState(
            f"systemctl {' '.join(argv)}: {result.stderr.strip()}", remedy="journalctl -u swarmpy"
        )
