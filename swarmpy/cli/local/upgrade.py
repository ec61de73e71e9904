"""`swarmpy upgrade`: installs another version and moves the local node to it."""

import contextlib
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.locate import local_state_dir
from swarmpy.cli.output import render
from swarmpy.daemon.install.layout import INSTALLER, Prefix, own_environment, prefix_of
from swarmpy.daemon.install.upgrade import Installation, Upgrade
from swarmpy.daemon.settings import default_state_dir, is_member, load
from swarmpy.errors import WrongState
from swarmpy.raft.storage.disk import LocalDisk

app = command_app()


@dataclass(frozen=True, slots=True)
class UpgradeFlags:
    """Flags of `upgrade`."""

    state_dir: StateDirOption = None
    timeout: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Maximum time to wait for the node to become ready.",
        ),
    ] = "45s"  # type: ignore[assignment]  # typer parses defaults as well
    monitor: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="How long the new daemon must keep running before the upgrade succeeds.",
        ),
    ] = "15s"  # type: ignore[assignment]
    no_compile: Annotated[
        bool, typer.Option("--no-compile", help="Do not compile the ingress router.")
    ] = False
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Upgrade even if the node is not ready, a manager is unreachable, or the "
            "version skew policy forbids it.",
        ),
    ] = False


@app.command()
@with_flags
def upgrade(
    source: Annotated[
        str | None,
        typer.Argument(
            metavar="[SOURCE]",
            help="A checkout, a wheel, a git URL or an installed version. Default: the version "
            "of this command.",
            show_default=False,
        ),
    ] = None,
    *,
    flags: UpgradeFlags,
) -> None:
    """Upgrade SwarmPy on this host, and go back if that fails.

    Installs the new version beside the old one, restarts the node with it and checks its health.
    Tasks keep running. Upgrade one host at a time, managers first.

    Exit codes: 4 the new version failed and the node runs the old one again, 1 the upgrade was
    refused, or it failed and could not be undone, 6 another upgrade is in progress.
    """
    prefix = prefix_of(own_environment())
    if prefix is None:
        raise WrongState(
            f"this SwarmPy was not installed by install.sh; it is in {own_environment()}",
            remedy=f"run sh {INSTALLER} SOURCE, then the new swarmpy upgrade",
        )
    state_dir = local_state_dir(flags.state_dir, default_state_dir())
    with prefix.locked():
        if flags.state_dir or is_member(state_dir):
            old, new = _upgrade_node(prefix, state_dir, source, flags)
        else:
            old, new = prefix.current.resolve(), _install(prefix, source, flags)
            prefix.activate(new)
            _report(f"✔ swarmpy is now {new.name}; there is no node in {state_dir} to restart")
        if old != new:
            for path in prefix.prune(keep=[old]):
                _report(f"removed the unused version {path.name}")


def _upgrade_node(
    prefix: Prefix, state_dir: Path, source: str | None, flags: UpgradeFlags
) -> tuple[Path, Path]:
    """Return the environments that the node ran before and runs now."""
    from swarmpy.daemon import config  # noqa: PLC0415  keeps --help fast
    from swarmpy.daemon.install.local_node import LocalNode, installation_in  # noqa: PLC0415

    def activate(installation: Installation) -> None:
        if prefix_of(installation.environment) == prefix:
            prefix.activate(installation.environment)

    settings = load(state_dir, LocalDisk())
    config.check(settings)  # otherwise neither version would start
    node = LocalNode(settings, flags.timeout, flags.monitor)
    procedure = Upgrade(node, activate, _report, flags.force)
    if source is not None:
        procedure.check_node()  # installing takes minutes
    new = installation_in(_install(prefix, source, flags))
    # A lost SSH connection must not end the upgrade halfway. Children would inherit SIG_IGN.
    signal.signal(signal.SIGHUP, lambda *_: None)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    old = procedure.run(new, fallback=installation_in(prefix.current.resolve()))
    _report(f"✔ the node runs {new}" + ("" if old == new else f" (was {old})"))
    if prefix_of(old.environment) is None:
        _report(f"the installation in {old.environment} is no longer used by the daemon")
    return old.environment, new.environment


def _install(prefix: Prefix, source: str | None, flags: UpgradeFlags) -> Path:
    """Install `source` without making it current, and return its environment.

    This version's installer only builds the package, and then runs the installer in it.
    """
    if source is None:
        return own_environment()
    if installed := [path for path in prefix.installed() if path.name == source]:
        return installed[0]
    if source[:1].isdecimal() and not Path(source).exists() and not source.endswith(".whl"):
        names = ", ".join(path.name for path in prefix.installed())
        raise typer.BadParameter(
            f"version {source} is not installed (installed: {names}); to install it, give a "
            "checkout, a wheel or a git URL"
        )
    options = ["--no-activate", "--prefix", str(prefix.path)]
    if flags.no_compile:
        options.append("--no-compile")
    result = subprocess.run(
        ["sh", str(INSTALLER), *options, source], stdout=subprocess.PIPE, text=True, check=False
    )
    if result.returncode:
        raise typer.Exit(result.returncode)  # the installer has printed the error
    return Path(result.stdout.strip())


def _report(line: str) -> None:
    with contextlib.suppress(OSError):  # the terminal may be gone
        render.echo(line)
