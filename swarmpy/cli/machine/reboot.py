"""The steps of `machine reboot`. The leader moves the tasks; see core/cluster/reboot.py."""

import shlex
import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory, reboot_required, rolling
from swarmpy.cli.machine.host import Host, log_in, secret_line
from swarmpy.cli.machine.inventory import node_name
from swarmpy.cli.machine.route_names import warn_about_route_names
from swarmpy.cli.output import render
from swarmpy.errors import DaemonUnreachable, NotFound, SwarmPyError, TimedOut, WrongState
from swarmpy.pb import reboot_pb2 as pb
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.what_if_pb2 import NodeLoss, RebootForecast

BOOT_ID = "/proc/sys/kernel/random/boot_id"
FACTS_SCRIPT = (
    f"cat {BOOT_ID}; "
    "[ -d /run/systemd/system ] && systemctl -q is-enabled swarmpy && echo starts-at-boot; true"
)
LOGIN_INTERVAL_S = 7.0
"""`ufw limit` blocks a client that connects six times in 30 s."""


@dataclass(slots=True)
class Reboot:
    """One run of the command. A node's record stays until the next node's reboot begins."""

    client: SyncClient
    timeout_s: float
    move_volumes: bool
    is_confirmed: bool
    _finished: list[str] = field(default_factory=list)
    _accepted: set[tuple[str, str]] = field(default_factory=set)
    _shown: dict[str, RebootForecast] = field(default_factory=dict)
    _unlock_key: str = ""

    def run(self, texts: Sequence[str], *, if_required: bool, dry_run: bool) -> None:
        """Reboot the named hosts, or all if there are none."""
        with ExitStack() as logins:
            swarm = self.client.nodes()
            hosts = dict(self._select(swarm, texts, logins, if_required=if_required))
            nodes = _in_order(swarm, hosts)
            due = [node for node in nodes if not _has_rebooted(node, hosts[node.id])]
            losses = list(map(self._show_cost, due))
            if any(loss.reboot.moving or loss.reboot.volumes for loss in losses[:-1]):
                render.echo("What moves to a later host moves again before that host reboots.")
            warn_about_route_names(self.client, due)
            if dry_run or not hosts:
                return
            self._confirm(losses)
            self._unlock_key = rolling.unlock_key(self.client)
            rolling.one_at_a_time(self.client, hosts, _next_node, self._reboot)
            for node_id in hosts.keys() & self._finished:
                self.client.advance_reboot(pb.AdvanceRebootRequest(node=node_id))

    def _select(
        self,
        swarm: ListNodesResponse,
        texts: Sequence[str],
        logins: ExitStack,
        *,
        if_required: bool,
    ) -> Iterator[tuple[str, Host]]:
        machines = {}
        for text in texts or [node.id for node in swarm.nodes]:
            address, node = inventory.find_machine(text, swarm.nodes)
            if node is None:
                raise NotFound(f"{text} is not a node of this swarm", remedy="swarmpy machine ls")
            if not (node.reboot.phase or rolling.is_ready(node, swarm)):
                raise WrongState(
                    f"nothing was rebooted, because {node_name(node)} is not ready",
                    remedy="start or remove it first, or name only the other hosts",
                )
            machines[node.id] = address, node
            self._finished += node.reboot.finished_node_ids
        for address, node in machines.values():
            if node.id in self._finished and not node.reboot.phase:
                render.echo(f"{node_name(node)} was rebooted before the interruption")
                continue
            host = rolling.log_in_to(logins, address, node)
            if if_required and not node.reboot.phase and not _needs_reboot(node, host):
                continue
            yield node.id, host

    def _forecast(self, node: Node) -> NodeLoss:
        return self.client.node_what_if(node.id, planned=[node.id], move_volumes=self.move_volumes)

    def _show_cost(self, node: Node) -> NodeLoss:
        """Print the cost, and again if the reboots of other hosts have changed it."""
        loss = self._forecast(node)
        if self._shown.get(node.id) != loss.reboot:
            self._shown[node.id] = loss.reboot
            _print_cost(loss)
        return loss

    def _confirm(self, losses: Sequence[NodeLoss]) -> None:
        """Ask about the outages that the user has not accepted yet."""
        outages = {(loss.node, name) for loss in losses for name in _outages(loss)}
        if (new := outages - self._accepted) and not self.is_confirmed:
            nodes, names = (", ".join(sorted(set(column))) for column in zip(*new, strict=True))
            text = f"rebooting {nodes} causes an outage of {names}"
            if not sys.stdin.isatty():
                raise WrongState(text, remedy="to accept that, add --yes")
            render.warn(text)
            render.confirm("Reboot?")
        self._accepted |= outages

    def _reboot(self, node: Node, host: Host) -> None:
        if not _has_rebooted(node, host):
            self._confirm([self._show_cost(node)])
            boot_id = _boot_id(host)
            self._advance(node, host, pb.REBOOT_PHASE_PREPARING, boot_id)
            try:
                self._advance(node, host, pb.REBOOT_PHASE_PREPARING)
                self._confirm([self._forecast(node)])  # a task may have failed to move
                self._advance(node, host, pb.REBOOT_PHASE_REBOOTING)
                host.report("Rebooting")
                with suppress(DaemonUnreachable):  # the shutdown may end the connection
                    host.run(f"! grep -qxF {shlex.quote(boot_id)} {BOOT_ID} || systemctl reboot")
            except BaseException:
                with suppress(SwarmPyError):
                    request = pb.AdvanceRebootRequest(node=node.id, is_interrupted=True)
                    self.client.advance_reboot(request)
                raise
            self._wait_for_boot(node, host, boot_id)
        self._advance(node, host, pb.REBOOT_PHASE_RETURNING)
        self._finished.append(node.id)
        render.echo(f"✔ {node_name(node)} was rebooted")

    def _advance(
        self, node: Node, host: Host, phase: pb.RebootPhase.ValueType, boot_id: str = ""
    ) -> None:
        request = pb.AdvanceRebootRequest(
            node=node.id,
            phase=phase,
            boot_id=boot_id,
            timeout_s=self.timeout_s,
            move_volumes=self.move_volumes,
            finished_node_ids=self._finished,
        )
        inventory.wait_for(
            lambda: self.client.advance_reboot(request).waiting_for,
            self.timeout_s,
            host.report,
            f"see swarmpy status, also on {node_name(node)}; then run this command again",
        )

    def _wait_for_boot(self, node: Node, host: Host, old_id: str) -> None:
        def has_booted() -> bool:
            with suppress(SwarmPyError), log_in(host.address) as again:
                is_new = _boot_id(again) != old_id
                if is_new and self._unlock_key and node.HasField("manager"):
                    script = "swarmpy unlock || swarmpy node ls"  # a person may have unlocked it
                    again.run(script, secret_line(self._unlock_key))
                return is_new
            return False

        late = TimedOut(
            f"{node_name(node)} has not returned {self.timeout_s:g} s after its reboot",
            remedy="check the host's console; once it is up, run this command again to continue",
        )
        inventory.wait_until(has_booted, self.timeout_s, late, LOGIN_INTERVAL_S)


def _in_order(swarm: ListNodesResponse, ids: Collection[str]) -> list[Node]:
    """An unfinished reboot comes first, and the leader last."""
    return sorted(
        (node for node in swarm.nodes if node.id in ids),
        key=lambda node: (not node.reboot.phase, node.id == swarm.leader_id, node_name(node)),
    )


def _next_node(swarm: ListNodesResponse, ids: Collection[str]) -> Node | None:
    return next(iter(_in_order(swarm, ids)), None)


def _needs_reboot(node: Node, host: Host) -> bool:
    """Return whether the host needs a reboot, and print that answer."""
    output = host.run(reboot_required.SCRIPT)
    if reason := reboot_required.reason(output):
        render.echo(f"{node_name(node)} needs a reboot: {reason}")
        return True
    if errors := reboot_required.failed_checks(output):
        render.warn(f"{node_name(node)} is skipped, but may need a reboot: {'; '.join(errors)}")
    else:
        render.echo(f"{node_name(node)} needs no reboot")
    return False


def _has_rebooted(node: Node, host: Host) -> bool:
    return node.reboot.boot_id not in {"", _boot_id(host)}


def _boot_id(host: Host) -> str:
    """Raises WrongState if the command could not complete a reboot of this host."""
    boot_id, _, facts = host.run(FACTS_SCRIPT).partition("\n")
    if Path(BOOT_ID).exists() and Path(BOOT_ID).read_text().strip() == boot_id:
        raise WrongState(
            f"{host.address.host} is the machine on which this command runs",
            remedy="run the command on another machine, or use systemctl reboot",
        )
    if "starts-at-boot" not in facts:
        raise WrongState(
            f"the node on {host.address.host} would not start after a reboot",
            remedy="the host needs systemd; run swarmpy restart there to enable swarmpy.service",
        )
    return boot_id


def _outages(loss: NodeLoss) -> Iterator[str]:
    yield from (one.service for one in loss.reboot.staying if one.is_outage or one.is_final)
    if not loss.keeps_quorum:
        yield "the control plane"


def _print_cost(loss: NodeLoss) -> None:
    lines = [f"{name} moves to another node first" for name in loss.reboot.moving]
    for move in loss.reboot.volumes:
        how = "handed over without loss" if move.is_handover else "copied"
        target = move.target or "another node"
        lines.append(f"{', '.join(move.names)} is {how} to {target}; its tasks restart")
    for one in loss.reboot.staying:
        effect = "is down" if one.is_outage else "has fewer replicas"
        end = "its next update (it has no restart policy)" if one.is_final else "the host is back"
        lines.append(f"{one.service} {effect} until {end}: {one.reason}")
    if not loss.keeps_quorum:
        lines.append("the swarm has no leader and accepts no changes until the host is back")
    render.echo(f"Rebooting {loss.node}:")
    for line in lines or ["no task is affected"]:
        render.echo(f"  {line}")
