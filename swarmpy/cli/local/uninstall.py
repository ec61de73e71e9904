"""`swarmpy uninstall`: removes what install.sh has installed."""

import os
from pathlib import Path

from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.client.transport.targets import LocalSocket, resolve
from swarmpy.daemon.install import layout
from swarmpy.daemon.settings import default_state_dir, is_member
from swarmpy.errors import WrongState

app = command_app()


@app.command()
def uninstall(state_dir: StateDirOption = None) -> None:
    """Remove SwarmPy from this host.

    Removes all installed versions, the command and its shell completions. The host must have left
    its swarm. Volumes, Docker Engine and system packages are kept.
    """
    prefix = layout.prefix_of(layout.own_environment())
    if prefix is None:
        raise WrongState(
            f"this SwarmPy was not installed by install.sh; it is in {layout.own_environment()}",
            remedy="delete any swarm state with swarmpy leave, then run pip uninstall swarmpy",
        )
    state_dirs = state_dirs_of(state_dir)
    with prefix.locked():
        _require_unused(prefix, state_dirs)
        try:
            prefix.remove()
        except OSError as error:
            raise WrongState(
                f"cannot remove {error.filename}: {error.strerror}",
                remedy="run the command as root",
            ) from error
    # The package's files are gone, so nothing can be imported from here on.
    render.echo(f"✔ SwarmPy was removed from {prefix.path}")
    for directory in (prefix.path, *state_dirs):
        if any(directory.glob("*")):
            render.echo(f"kept {directory}, which contains files that were not installed")


def state_dirs_of(given: Path | None) -> list[Path]:
    """Return the directories in which this host may have a node."""
    found = [given.absolute()] if given else []
    target = resolve(None)
    if isinstance(target, LocalSocket) and is_member(target.path.parent):
        found.append(target.path.parent)
    return list(dict.fromkeys([*found, default_state_dir()]))


def _require_unused(prefix: layout.Prefix, state_dirs: list[Path]) -> None:
    for directory in filter(is_member, state_dirs):
        raise WrongState(
            f"this host is a member of a swarm (state directory {directory})",
            remedy=f"run swarmpy leave --state-dir {directory} first; it deletes that state",
        )
    remedy = "run swarmpy leave --state-dir DIR for each node of this host first"
    if units := layout.units_using(prefix.path):
        raise WrongState(f"the systemd unit {units[0]} uses this installation", remedy=remedy)
    pids = [
        str(pid)
        for pid, environment in sorted(layout.running_environments().items())
        if environment.is_relative_to(prefix.versions) and pid != os.getpid()
    ]
    if pids:
        raise WrongState(
            f"this installation is in use by these processes: {', '.join(pids)}", remedy=remedy
        )
