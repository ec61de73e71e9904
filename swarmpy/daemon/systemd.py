"""Runs a node's daemon as a systemd service.

The first node on a host gets `swarmpy.service`. A node in another state directory gets a unit with
a name of its own, and no command touches the unit of another state directory.

`RestartKillSignal` distinguishes a restart from a stop; the main process is a shell script that
forwards it. With the OOM settings, the kernel kills tasks before the daemon, and a killed process
does not stop the unit.
"""

import hashlib
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from swarmpy.daemon.lifecycle.processes import STOP_TIMEOUT_S
from swarmpy.daemon.settings import Settings
from swarmpy.errors import SwarmPyError, WrongState
from swarmpy.security import systemd_credential
from swarmpy.security.node_key import PASSPHRASE_FILE, key_source_name

UNIT = Path("/etc/systemd/system/swarmpy.service")
UNIT_MAIN: Final = Path(__file__).absolute().parent / "lifecycle" / "unit_main.sh"
KEPT_VARIABLES: Final[tuple[str, ...]] = (PASSPHRASE_FILE, "SWARMPY_LOG")
"""Copied to the unit from the command's environment, and kept when the unit is rewritten."""
PYTHON_VARIABLES: Final = ("PYTHONPATH", "PYTHONSAFEPATH")
"""They select the code that runs, so they come only from the command that writes the unit."""


def is_available() -> bool:
    """Return whether this host runs systemd and this process may install a unit."""
    return Path("/run/systemd/system").is_dir() and os.geteuid() == 0


def is_shutting_down() -> bool:
    """Return whether systemd is stopping the host, for a reboot or a poweroff."""
    argv = ("systemctl", "is-system-running")
    try:
        result = subprocess.run(argv, capture_output=True, timeout=10, check=False)
    except OSError, subprocess.TimeoutExpired:
        return False
    return result.stdout.strip() == b"stopping"


def unit_of(state_dir: Path) -> Path:
    """Return the path of the unit that runs, or would run, the node in a state directory."""
    state_dir = state_dir.resolve()
    name = re.sub(r"[^A-Za-z0-9_]+", "-", state_dir.name).strip("-")[:32] or "node"
    digest = hashlib.sha256(os.fsencode(state_dir)).hexdigest()[:8]
    own = UNIT.with_name(f"swarmpy-{name}-{digest}.service")
    if own.exists():
        return own
    return UNIT if not UNIT.exists() or _state_dir_of(UNIT) == state_dir else own


def _state_dir_of(path: Path) -> Path | None:
    """Return the state directory in a unit's command. The first release did not quote it."""
    found = re.search(r"^ExecStart=.* -m swarmpy\.daemon (.+?)\s*$", _read(path), re.MULTILINE)
    if found is None:
        return None
    text = found[1]
    return Path(_unquote(text).replace("$$", "$") if text.startswith('"') else text).resolve()


def _read(path: Path) -> str:
    try:
        return path.read_text()
    except FileNotFoundError:
        return ""


def _quote(text: str) -> str:
    """Return one word of a unit file. Source: systemd.syntax(7)."""
    if re.fullmatch(r"[\w/.,:=+-]+", text, re.ASCII):
        return text
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return '"' + escaped.replace("%", "%%") + '"'


def _unquote(word: str) -> str:
    return "".join(shlex.split(word)).replace("%%", "%")


def unit_environment(previous_unit: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a unit that a command with this environment writes."""
    words = re.findall(r"^Environment=(.+)$", previous_unit, re.MULTILINE)
    previous = dict(_unquote(word).partition("=")[::2] for word in words)
    variables = {name: previous[name] for name in KEPT_VARIABLES if name in previous}
    variables |= {
        name: environment[name]
        for name in (*KEPT_VARIABLES, *PYTHON_VARIABLES)
        if name in environment
    }
    if variables.get(PASSPHRASE_FILE):
        variables[PASSPHRASE_FILE] = str(Path(variables[PASSPHRASE_FILE]).absolute())
    return {name: value for name, value in variables.items() if value}


def unit(settings: Settings, variables: Mapping[str, str] | None = None) -> str:
    """Return the unit file."""
    argv = ("/bin/sh", UNIT_MAIN, sys.executable, "-m", "swarmpy.daemon", settings.state_dir)
    command = " ".join(_quote(str(word).replace("$", "$$")) for word in argv)
    extra = [f"Environment={_quote(f'{name}={text}')}" for name, text in (variables or {}).items()]
    if systemd_credential.exists() and key_source_name(settings.state_dir) in {"systemd", None}:
        extra.append(
            f"LoadCredentialEncrypted={systemd_credential.NAME}:{systemd_credential.STORE}"
        )
    extra_lines = "".join(f"{line}\n" for line in extra)
    return f"""# SwarmPy rewrites this file. Use systemctl edit for changes.
[Unit]
Description=SwarmPy node
After=network-online.target docker.service ssh.service sshd.service
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
Type=notify
NotifyAccess=all
ExecStart={command}
SyslogIdentifier=swarmpy
Restart=on-failure
RestartPreventExitStatus=2
RestartSec=1
SuccessExitStatus=140 143
# Tasks and the traffic process outlive the daemon. The latter ends when the unit is stopped.
KillMode=process
RestartKillSignal=SIGUSR2
# A stop hands volumes over to their standbys, before Docker and the network stop.
TimeoutStopSec={STOP_TIMEOUT_S:g}
Delegate=yes
OOMPolicy=continue
OOMScoreAdjust=-500
LimitNOFILE=65536
TasksMax=infinity
RuntimeDirectory=swarmpy
RuntimeDirectoryPreserve=yes
{extra_lines}
[Install]
WantedBy=multi-user.target
"""


def install(settings: Settings, environment: Mapping[str, str]) -> None:
    """Write the unit, and enable it at boot. Raises WrongState."""
    path = unit_of(settings.state_dir)
    text = unit(settings, unit_environment(_read(path), environment))
    try:
        if text != _read(path):  # the disk may be full
            staged = path.with_suffix(".tmp")
            staged.write_text(text)
            staged.replace(path)
    except OSError as error:
        raise WrongState(
            f"cannot write {path}: {error.strerror}",
            remedy="make the directory writable, or run the node with --foreground",
        ) from error
    _systemctl("enable", path.name)  # also reloads the units


def start(state_dir: Path, *, restart: bool = False) -> None:
    """Start or restart the unit, and wait until the daemon responds. Raises WrongState."""
    _systemctl("restart" if restart else "start", unit_of(state_dir).name)


def stop(state_dir: Path) -> None:
    """Stop the daemon and keep its unit, if it has one."""
    if is_available() and (path := unit_of(state_dir)).exists():
        _systemctl("stop", path.name)


def remove(state_dir: Path) -> None:
    """Stop the daemon and remove its unit, if it has one."""
    if is_available() and (path := unit_of(state_dir)).exists():
        _systemctl("disable", "--now", path.name)
        path.unlink()
        _systemctl("daemon-reload")


def main_pid(state_dir: Path) -> int | None:
    """Return the main process of the node's unit while it runs."""
    if not is_available() or not (path := unit_of(state_dir)).exists():
        return None
    return int(_systemctl("show", "--property=MainPID", "--value", path.name) or 0) or None


def journal(state_dir: Path, since_s: float) -> list[str]:
    """Return the unit's output since a Unix time; nothing if the journal cannot be read."""
    selection = f"_SYSTEMD_UNIT={unit_of(state_dir).name}", f"--since=@{since_s:.6f}"
    try:
        _run("journalctl", "--sync")
        return _run("journalctl", "--quiet", "--output=cat", *selection).splitlines()
    except SwarmPyError:
        return []


def _systemctl(*argv: str) -> str:
    return _run("systemctl", *argv)


def _run(*argv: str) -> str:
    try:
        result = subprocess.run(argv, capture_output=True, text=True, errors="replace", check=False)
    except OSError as error:
        raise WrongState(f"cannot run {argv[0]}: {error.strerror}") from error
    if result.returncode:
        raise WrongState(
            f"{' '.join(argv)}: {result.stderr.strip()}", remedy=f"systemctl status {argv[-1]}"
        )
    return result.stdout.strip()
