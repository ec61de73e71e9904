"""The steps of `machine upgrade`: the rolling upgrade of docs/operations/upgrades.md."""

import shlex
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from swarmpy import SyncClient, __version__
from swarmpy.cli.local.backup import backup
from swarmpy.cli.machine import inventory, rolling
from swarmpy.cli.machine.host import Host, log_in, report, secret_line
from swarmpy.cli.machine.package import Package
from swarmpy.cli.output import render
from swarmpy.daemon.install.version_skew import skew_problem
from swarmpy.errors import SwarmPyError, TimedOut, WrongState
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.objects_pb2 import Node

READY_TIMEOUT_S = 120.0


@dataclass(frozen=True, slots=True)
class Upgrade:
    """Moves hosts to the client's version."""

    package: Package
    flags: Sequence[str]
    """The flags for `swarmpy upgrade`."""

    def hosts(self, texts: Sequence[str]) -> None:
        """Upgrade the named hosts in this order.

        It works without a connection to the swarm, so also on a node that does not start.
        """
        nodes: Sequence[Node] = ()
        cluster_id = unlock_key = ""
        try:
            with SyncClient.connect() as client:
                nodes, cluster_id = client.nodes().nodes, client.cluster().id
                unlock_key = rolling.unlock_key(client)
        except SwarmPyError as error:
            render.warn(f"continuing without the swarm's list of nodes: {error.message}")
        for address, node in [inventory.find_machine(text, nodes) for text in texts]:
            report(address, "Checking the host")
            with log_in(address) as host:
                found = host.facts().node
                if node is not None:
                    inventory.require_node(host, found, node)
                self.package.check_host(host)
                is_member = found is not None and found.cluster_id == cluster_id
                self._upgrade(host, unlock_key if is_member else "")
            render.echo(f"✔ {address.host} runs SwarmPy {__version__}")

    def swarm(self, backup_file: Path | None) -> None:
        """Upgrade all nodes, one at a time, and stop at the first failure.

        Raises:
            WrongState, DaemonUnreachable: a node is not ready or cannot be reached. Nothing has
                changed.
        """
        with SyncClient.connect() as client, ExitStack() as logins:
            swarm = client.nodes()
            if "--force" not in self.flags:
                _check_swarm(swarm)
            hosts = {
                node.id: rolling.log_in_to(logins, inventory.address_of(node), node)
                for node in swarm.nodes
            }
            for host in hosts.values():
                self.package.check_host(host)
            unlock_key = rolling.unlock_key(client)
            if backup_file is not None:
                backup(backup_file)

            def upgrade(node: Node, host: Host) -> None:
                self._upgrade(host, unlock_key if node.HasField("manager") else "")
                _wait_until_ready(client, node)
                render.echo(f"✔ {host.address.host} runs SwarmPy {__version__}")

            rolling.one_at_a_time(client, hosts, next_node, upgrade)

    def _upgrade(self, host: Host, unlock_key: str) -> None:
        """The key unlocks a manager after its restart. The shell's printf starts no process."""

        def send(pipe: IO[bytes]) -> None:
            secret_line(unlock_key)(pipe)
            self.package.write_archive(pipe)

        upgrade = f'printf "%s\\n" "$key" | swarmpy upgrade {shlex.join(self.flags)}'
        options = ["--no-compile"] if "--no-compile" in self.flags else []
        if host.facts().has_installation:
            # Not `swarmpy upgrade WHEEL`: that of 0.7 runs its own installer, with its own Python.
            install = self.package.install_command("--no-activate", *options)
            command = f'new=$({install}) && {upgrade} "${{new##*/}}" >&2'
        else:  # the host's SwarmPy was installed with pip
            install = self.package.install_command("--no-advice", *options)
            command = f'{install} && PATH="/usr/local/bin:$PATH" && {upgrade} >&2'
        host.report(f"Sending SwarmPy {__version__} ({self.package.size_bytes / 1e6:.1f} MB)")
        host.run(f"read -r key; {self.package.unpack_script()}; {command}", send)


def next_node(swarm: ListNodesResponse, remaining: Collection[str]) -> Node | None:
    """Return the node to upgrade next: the other managers, then the leader, then the workers."""
    return min(
        (node for node in swarm.nodes if node.id in remaining),
        key=lambda node: (
            not node.HasField("manager"),
            node.id == swarm.leader_id,
            inventory.node_name(node),
        ),
        default=None,
    )


def _check_swarm(swarm: ListNodesResponse) -> None:
    versions = {inventory.node_name(node): node.description.swarmpy_version for node in swarm.nodes}
    if problem := skew_problem(__version__, versions):
        raise WrongState(problem, remedy="upgrade one minor version at a time")
    if names := [
        inventory.node_name(node) for node in swarm.nodes if not rolling.is_ready(node, swarm)
    ]:
        raise WrongState(
            f"nothing was upgraded, because these nodes are not ready: {', '.join(names)}",
            remedy="start or remove them first, or name the hosts to upgrade instead of --all",
        )


def _wait_until_ready(client: SyncClient, upgraded: Node) -> None:
    def is_ready() -> bool:
        swarm = client.nodes()
        return all(rolling.is_ready(node, swarm) for node in swarm.nodes if node.id == upgraded.id)

    late = TimedOut(
        f"{inventory.node_name(upgraded)} was upgraded, but the swarm does not see it as ready",
        remedy="see swarmpy status, then run this command again",
    )
    inventory.wait_until(is_ready, READY_TIMEOUT_S, late)
