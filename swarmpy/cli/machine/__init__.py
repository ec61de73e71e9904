"""`swarmpy machine`: sets up, upgrades, reboots and removes hosts over SSH."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access.token import ROLES
from swarmpy.cli.flags.base import ListFlags, parse_choice, with_flags
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import group_app
from swarmpy.cli.machine import inventory, provision
from swarmpy.cli.machine.package import Package
from swarmpy.cli.machine.reboot import Reboot
from swarmpy.cli.machine.remove import remove
from swarmpy.cli.machine.upgrade import Upgrade
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.output.table import Columns
from swarmpy.client.transport import contexts
from swarmpy.errors import InvalidInput
from swarmpy.pb.types_pb2 import NodeState

app = group_app(
    "Set up, upgrade, reboot and remove hosts over SSH.\n\nThe commands use the system's ssh, and "
    "log in as root or as a user who may use sudo without a password. Each can be run again after "
    "an interruption."
)

UNSUPPORTED_NODE_FLAGS = frozenset(
    {"--state-dir", "--socket", "--foreground", "--force-new-cluster", "--token", "--help", "-h"}
)

HostArgument = Annotated[str, typer.Argument(metavar="[USER@]HOST[:PORT]")]
NodeFlagsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[-- NODE-FLAG...]",
        help="Flags for swarmpy init or swarmpy join on the host.",
        show_default=False,
    ),
]


@dataclass(frozen=True)
class PackageFlags:
    """Flags of the commands that install SwarmPy on a host."""

    wheelhouse: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR",
            help="Send the wheels in this directory, and install the dependencies only from them. "
            "Default: the host's pip downloads them.",
            show_default=False,
        ),
    ] = None
    python_archive: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Send this portable Python, a .tar.gz file, and install SwarmPy with it. "
            "Default: a host without Python 3.15 downloads it.",
            show_default=False,
        ),
    ] = None
    no_compile: Annotated[
        bool,
        typer.Option(
            "--no-compile", help="Do not compile the ingress router, which takes a few minutes."
        ),
    ] = False


@dataclass(frozen=True)
class SetupFlags(PackageFlags):
    """Flags of `init` and `add`."""

    no_docker: Annotated[
        bool, typer.Option("--no-docker", help="Do not install Docker Engine if it is missing.")
    ] = False
    advertise_addr: Annotated[
        str,
        typer.Option(
            help="Address or interface at which the other nodes reach the host. Default: that of "
            "its default route.",
        ),
    ] = ""
    hostname: Annotated[str, typer.Option(help="Name of the node. Default: the host's.")] = ""

    def setup(self, node_flags: list[str] | None) -> provision.Setup:
        """Raises InvalidInput."""
        words = list(node_flags or ())
        if words and not words[0].startswith("--"):
            raise InvalidInput(
                f"unexpected argument {words[0]!r}",
                remedy="name one host at a time, and put the node's flags after --",
            )
        for word in words:
            if (name := word.partition("=")[0]) in UNSUPPORTED_NODE_FLAGS:
                raise InvalidInput(
                    f"{name} cannot be used with swarmpy machine",
                    remedy="run swarmpy init or swarmpy join on the host itself",
                )
        own = {"--advertise-addr": self.advertise_addr, "--hostname": self.hostname}
        words += [f"{name}={value}" for name, value in own.items() if value]
        package = Package.build(self.wheelhouse, self.python_archive)
        return provision.Setup(package, not self.no_docker, not self.no_compile, words)


@app.command()
@with_flags
def init(
    ctx: typer.Context,
    host: HostArgument,
    node_flags: NodeFlagsArgument = None,
    *,
    name: Annotated[str, typer.Option(help="Name of the new context. Default: HOST.")] = "",
    flags: SetupFlags,
) -> None:
    """Install SwarmPy on a host, create a swarm there, and make it the current context.

    If the host is already a manager, only the context is created.
    """
    address = inventory.parse_host(host)
    name = (
        name or ctx.find_root().params.get("context") or re.sub(":+", "-", address.host).strip("-_")
    )
    contexts.check_name(name)
    provision.init(address, name, flags.setup(node_flags))


@app.command()
@with_flags
def add(
    host: HostArgument,
    node_flags: NodeFlagsArgument = None,
    *,
    role: Annotated[
        str, typer.Option(metavar="worker|manager", help="Role of the node. Default: worker.")
    ] = "",
    replace: Annotated[
        str,
        typer.Option(metavar="NODE", help="Take the place of a node that is down or was removed."),
    ] = "",
    flags: SetupFlags,
) -> None:
    """Install SwarmPy on a host and join it to the swarm.

    If the host is already in the swarm, only its SSH address is recorded in the context.

    With --replace, the host gets that node's name, role and labels, and its outdated data is set
    aside. The node's volumes come from the host, or else from a standby copy or a backup. The exit
    code is 1 if one of them has none of these.
    """
    address = inventory.parse_host(host)
    wanted = parse_choice(ROLES, role, "--role") if role else None
    provision.add(address, wanted, flags.setup(node_flags), replace)


_COLUMNS: Columns[dict[str, Any]] = {
    "ID": lambda row: row["id"],
    "HOSTNAME": lambda row: row["hostname"],
    "ROLE": lambda row: row["role"],
    "STATE": lambda row: row["state"],
    "VERSION": lambda row: row["version"],
    "SSH": lambda row: row["ssh"],
}


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List the swarm's nodes with the SSH addresses that the context has recorded."""
    with SyncClient.connect() as client:
        nodes = client.nodes().nodes
    recorded = inventory.recorded_machines()
    rows = [
        {
            "id": node.id,
            "hostname": node.description.hostname,
            "role": "manager" if node.HasField("manager") else "worker",
            "state": enum_value_name(NodeState.DESCRIPTOR, node.status.state),
            "version": node.description.swarmpy_version,
            "ssh": recorded.get(node.id, ""),
        }
        for node in nodes
    ]
    rows.sort(key=lambda row: (row["role"], row["hostname"]))
    render.listing(rows, _COLUMNS, lambda row: row["id"], flags, dict)


@app.command("rm")
def rm(
    machine: Annotated[str, typer.Argument(metavar="NODE|[USER@]HOST[:PORT]")],
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            "-f",
            help="Remove it even if it is unreachable, holds volumes or is the last node.",
        ),
    ] = False,
    uninstall: Annotated[
        bool, typer.Option("--uninstall", help="Also remove SwarmPy from the host.")
    ] = False,
    timeout: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Maximum time to wait for its tasks to move; 0 stops them without waiting.",
        ),
    ] = "10m",  # type: ignore[assignment]  # typer parses defaults as well
) -> None:
    """Move a host's tasks to other nodes, and remove it from the swarm.

    The data of its volumes stays on the host.
    """
    remove(machine, force=force, uninstall=uninstall, timeout_s=timeout)


@dataclass(frozen=True)
class UpgradeFlags(PackageFlags):
    """Flags of `upgrade`."""

    all: Annotated[
        bool,
        typer.Option(
            "--all",
            help="Back up the swarm, then upgrade the managers, the leader last, and the workers.",
        ),
    ] = False
    backup: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="With --all, the file for the backup. Default: swarmpy-TIME.backup.",
            show_default=False,
        ),
    ] = None
    no_backup: Annotated[
        bool, typer.Option("--no-backup", help="With --all, do not create a backup.")
    ] = False
    timeout: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Maximum time to wait for each node to become ready.",
        ),
    ] = "45s"  # type: ignore[assignment]  # typer parses defaults as well
    monitor: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="How long each new daemon must keep running before the next host is upgraded.",
        ),
    ] = "15s"  # type: ignore[assignment]
    force: Annotated[
        bool, typer.Option("--force", help="Skip the checks of readiness and version skew.")
    ] = False

    def host_flags(self) -> list[str]:
        """Return the flags for `swarmpy upgrade` on each host."""
        switches = {"--no-compile": self.no_compile, "--force": self.force}
        durations = [f"--timeout={self.timeout:.3f}s", f"--monitor={self.monitor:.3f}s"]
        return [*durations, *(name for name, is_set in switches.items() if is_set)]


@app.command()
@with_flags
def upgrade(
    machines: Annotated[
        list[str] | None, typer.Argument(metavar="[NODE|[USER@]HOST[:PORT]...]")
    ] = None,
    *,
    flags: UpgradeFlags,
) -> None:
    """Upgrade hosts to the version of this command, one at a time.

    Tasks keep running. A host on which the new version fails goes back to the old one, and the
    remaining hosts are left unchanged.

    Exit codes: 4 the new version failed on a host, 1 the upgrade was refused or failed otherwise.
    """
    if bool(machines) == flags.all:
        raise InvalidInput("name the hosts to upgrade, or use --all, but not both")
    if flags.backup is not None and (flags.no_backup or not flags.all):
        raise InvalidInput("--backup needs --all, and cannot be combined with --no-backup")
    package = Package.build(flags.wheelhouse, flags.python_archive)
    procedure = Upgrade(package, flags.host_flags())
    if machines:
        procedure.hosts(machines)
        return
    stamp = re.sub(r"[-:]|\.[0-9]+", "", time.format_timestamp(time.now_ms()))
    procedure.swarm(None if flags.no_backup else flags.backup or Path(f"swarmpy-{stamp}.backup"))


@app.command("reboot")
def reboot_hosts(  # noqa: PLR0913
    machines: Annotated[list[str] | None, typer.Argument(metavar="[NODE...]")] = None,
    *,
    every: Annotated[bool, typer.Option("--all", help="Reboot every host.")] = False,
    if_required: Annotated[
        bool, typer.Option("--if-required", help="Skip hosts that need no reboot.")
    ] = False,
    move_volumes: Annotated[
        bool, typer.Option("--move-volumes", help="Also move volumes that have no standby.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show the cost.")] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Accept outages.")] = False,
    timeout: Annotated[
        float,
        typer.Option(parser=duration_s, metavar="DURATION", help="Maximum time for each step."),
    ] = "10m",  # type: ignore[assignment]  # typer parses defaults as well
) -> None:
    """Show what rebooting hosts costs, then reboot them one at a time, the leader last.

    Stateless tasks and volumes with a standby move first. Other tasks stay, and their traffic is
    held. The command stops at a host that does not return; run it again to continue.
    """
    if bool(machines) == every:
        raise InvalidInput("name the hosts to reboot, or use --all, but not both")
    with SyncClient.connect() as client:
        procedure = Reboot(client, timeout, move_volumes, is_confirmed=yes)
        procedure.run(machines or (), if_required=if_required, dry_run=dry_run)
