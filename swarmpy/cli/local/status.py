"""`swarmpy status`: shows the state of the local node and the health of the swarm."""

import os
import sys
from collections import defaultdict
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.flags.node import StateDirOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.locate import local_socket_path, local_state_dir
from swarmpy.cli.output import render, time
from swarmpy.cli.output.messages import escaped_lines
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.client.transport.address import selected_context
from swarmpy.client.transport.local import LocalClient
from swarmpy.client.transport.targets import LocalSocket, resolve
from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.settings import command_for, default_state_dir, is_member, load
from swarmpy.errors import (
    DaemonUnreachable,
    InvalidInput,
    NoLeader,
    StorageCorrupt,
    SwarmPyError,
    TimedOut,
    Unavailable,
    Unhealthy,
    WrongState,
)
from swarmpy.pb.local_pb2 import GetStatusResponse, NodeCondition
from swarmpy.pb.monitoring_pb2 import (
    SEVERITY_CRITICAL,
    SEVERITY_WARNING,
    Health,
    HealthProblem,
    HealthTotals,
    Severity,
)
from swarmpy.pb.types_pb2 import NodeRole
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.security.certificates import read_certificate
from swarmpy.security.node_identity import StoredIdentity

app = command_app()


class FailOn(StrEnum):
    WARNING = "warning"
    CRITICAL = "critical"


@dataclass(slots=True)
class LocalNode:
    """The fields are the keys of the JSON output. The first four are empty if they are unknown."""

    id: str = ""
    role: str = ""
    address: str = ""
    certificate_expires_at_ms: int = 0
    state: str = "ready"
    """One of ready, not-ready, locked, stopped, unresponsive and running (readiness unknown)."""
    conditions: list[dict[str, Any]] = field(default_factory=list)

    def set_state(self, state: str, *conditions: NodeCondition) -> None:
        self.state, self.conditions = state, [plain(item) for item in conditions]

    def set_reported(self, reported: GetStatusResponse) -> None:
        if not reported.ready:
            is_locked = any(item.reason == Reason.LOCKED for item in reported.conditions)
            self.set_state("locked" if is_locked else "not-ready", *reported.conditions)


@app.command()
def status(
    output: FormatOption = Format.TABLE,
    state_dir: StateDirOption = None,
    fail_on: Annotated[
        FailOn, typer.Option(help="Lowest severity of a problem that makes the exit code 4.")
    ] = FailOn.WARNING,
) -> None:
    """Show the state of the local node and the problems of the swarm.

    A worker shows only its own state. With --context, SWARMPY_CONTEXT or a remote SWARMPY_HOST,
    only that swarm is shown. The current context applies only on a host without a node. If a
    swarm that is reached over SSH has no leader, the state of a node that responds is shown.

    Exit codes: 0 no problem (replicas may still be starting), 4 the node is not ready or the swarm
    has a problem, 1 the status could not be determined.
    """
    node, address = None, None
    if state_dir is not None or _shows_local_node():
        try:
            socket_path = local_socket_path(state_dir)
            node, address = _local_node(socket_path, state_dir), f"unix://{socket_path}"
        except (StorageCorrupt, InvalidInput, WrongState) as error:
            node = _damaged_node(local_state_dir(state_dir, default_state_dir()), error)
    health, failure = _reported_health(node), None
    recovery: list[str] = []
    if node is None or (address and health is None and _serves_control_api(node)):
        try:
            with SyncClient.connect(address) as client:
                health = client.health()
                recovery = _recovery_lines(client, health) if output is Format.TABLE else []
        except NoLeader as error:
            node = node or _remote_node(error)
            health = _reported_health(node) or _without_leader(error.message, error.remedy)
        except SwarmPyError as error:
            node = node or _remote_node(error)
            failure = error
    threshold = SEVERITY_WARNING if fail_on is FailOn.WARNING else SEVERITY_CRITICAL
    is_unhealthy = bool(node and node.conditions) or bool(health and health.severity >= threshold)
    if output is Format.TABLE:
        _print(node, health)
        for line in recovery:
            render.echo(line)
    else:
        is_starting = fail_on is FailOn.WARNING and health is not None and _lacks_replicas(health)
        document = {
            "healthy": not (is_unhealthy or is_starting) and failure is None,
            "node": node and asdict(node),
            "swarm": health and plain(health),
        }
        render.dump(document, output)
    if failure is not None:
        remedy = "" if is_unhealthy else failure.remedy  # the node's own remedies are more exact
        render.fail(f"cannot get the health of the swarm: {failure.message}", remedy)
    if is_unhealthy or failure is not None:
        raise typer.Exit(Unhealthy.exit_code if is_unhealthy else 1)


def _shows_local_node() -> bool:
    target = resolve(None)
    if not isinstance(target, LocalSocket):
        return False
    if not os.environ.get("SWARMPY_CONTEXT") and _has_node(target.path):
        return True
    context = selected_context()
    if context is not None:
        render.note(f"Context: {context.name}")
    return context is None


def _has_node(socket_path: Path) -> bool:
    try:
        return sys.platform == "linux" and (socket_path.exists() or is_member(default_state_dir()))
    except OSError:
        return True  # there is a directory that this user may not read


def _local_node(socket_path: Path, state_dir: Path | None) -> LocalNode:
    """Return the state of the node at a socket. Raises WrongState if there is no node."""
    state_dir = local_state_dir(state_dir, default_state_dir())
    node = _stored_node(socket_path, state_dir)
    try:
        reported = LocalClient(socket_path).status()
    except (Unavailable, TimedOut) as error:
        from swarmpy.daemon.diagnostics.stopped import (  # noqa: PLC0415  slow to import
            stopped_conditions,
            unresponsive_condition,
        )
        from swarmpy.rpc.grpc_transport import is_listening  # noqa: PLC0415  slow to import

        if not isinstance(error, DaemonUnreachable) or is_listening(socket_path):
            node.set_state("unresponsive", unresponsive_condition(state_dir, socket_path))
        elif node.id:
            node.set_state("stopped", *stopped_conditions(state_dir))
        else:
            raise WrongState(
                f"this host has no node at {socket_path}",
                remedy="use sudo or --state-dir for another user's node, or create one with "
                "swarmpy init or swarmpy join",
            ) from error
        return node
    node.set_reported(reported)
    return node


def _remote_node(error: SwarmPyError) -> LocalNode | None:
    """Return the state of a node that responds over SSH, although the swarm fails with `error`."""
    from swarmpy.cli.diagnose import remote_status  # noqa: PLC0415  slow to import

    with suppress(SwarmPyError):
        if address := remote_status.responding_host(error):
            node = LocalNode(address=address)
            node.set_reported(remote_status.status_of(address))
            return node
    return None


def _damaged_node(state_dir: Path, error: SwarmPyError) -> LocalNode:
    """Return the state of a node whose files cannot be read. Raises `error` for another cause."""
    if sys.platform != "linux":
        raise error
    from swarmpy.daemon.restore.spare_copies import repairable  # noqa: PLC0415  slow to import

    message, remedy = error.message, error.remedy
    if paths := repairable(state_dir):
        message = f"damaged or missing: {', '.join(map(str, paths))}"
        remedy = f"repair it from its spare copy: {command_for(state_dir, 'start')}"
    elif not isinstance(error, StorageCorrupt):
        raise error
    node = LocalNode()
    node.set_state(
        "not-ready", condition(Reason.DAMAGED_FILE, message, remedy, needs_operator=True)
    )
    return node


def _stored_node(socket_path: Path, state_dir: Path) -> LocalNode:
    """Return what the state directory records, unless it is that of another socket's node."""
    try:
        settings = load(state_dir, LocalDisk()) if is_member(state_dir) else None
    except PermissionError:  # the socket may be accessible although the directory is not
        settings = None
    if settings is None or settings.socket_path != socket_path:
        return LocalNode()
    identity = StoredIdentity.require(LocalDisk(), state_dir)
    expiry = read_certificate(identity.parts.certificate_pem).not_valid_after_utc
    return LocalNode(
        identity.node_id,
        enum_value_name(NodeRole.DESCRIPTOR, identity.role),
        settings.advertise_address,
        int(expiry.timestamp() * 1000),
    )


def _reported_health(node: LocalNode | None) -> Health | None:
    """Return the swarm's health if a node knows that it has no leader. A call would only wait."""
    for item in node.conditions if node else ():
        if item["reason"] == Reason.NO_LEADER:
            return _without_leader(item["message"], item["remedy"])
    return None


def _serves_control_api(node: LocalNode) -> bool:
    if node.role == "worker" or node.state in {"stopped", "unresponsive", "locked"}:
        return False
    refusals = {Reason.MANAGER_STATE_DAMAGED, Reason.MANAGER_SUPERSEDED}
    return all(item["reason"] not in refusals for item in node.conditions)


def _recovery_lines(client: SyncClient, health: Health) -> list[str]:
    if not health.lost_node_ids:
        return []
    from swarmpy.cli.output.what_if import recovery_lines  # noqa: PLC0415  slow to import

    return recovery_lines(client, health.lost_node_ids)


def _without_leader(cause: str, remedy: str) -> Health:
    problem = HealthProblem(
        severity=SEVERITY_CRITICAL,
        reason=Reason.NO_LEADER.value,
        kind="cluster",
        name="swarm",
        cause=cause,
        remedy=remedy,
    )
    return Health(severity=SEVERITY_CRITICAL, problems=[problem], at_ms=time.now_ms())


def _print(node: LocalNode | None, health: Health | None) -> None:
    if node is not None:
        identity = f"{node.role} {node.id} at " if node.id else ""
        details = f" ({identity}{node.address})" if node.address else ""
        render.echo(f"Node:   {node.state.replace('-', ' ')}{details}")
        causes = {problem.cause for problem in health.problems} if health else set()
        for item in node.conditions:
            if item["message"] not in causes:
                _print_problem(f"✘ {item['reason']}: {item['message']}", item["remedy"])
    if health is None:
        if node is not None and node.role == "worker":
            render.echo("Swarm:  run swarmpy status on a manager")
        return
    verdict = "starting" if _lacks_replicas(health) else "healthy"
    if health.problems:
        verdict = enum_value_name(Severity.DESCRIPTOR, health.severity)
    totals = f" ({_describe_totals(health.totals)})" if health.HasField("totals") else ""
    render.echo(f"Swarm:  {verdict}{totals}")
    _print_problems(health)


def _print_problems(health: Health) -> None:
    consequences = defaultdict[str, list[HealthProblem]](list)
    for problem in health.problems:
        consequences[problem.caused_by].append(problem)
    for problem in consequences.pop("", ()):
        mark = "✘" if problem.severity == SEVERITY_CRITICAL else "!"
        _print_problem(f"{mark} {_describe(problem)}", problem.remedy)
        for other in consequences.pop(problem.id, ()):
            remedy = other.remedy if other.kind == "volume" or other.id == problem.id else ""
            _print_problem(f"so: {_describe(other)}", remedy, indent="    ")
    for note in health.notes:
        _print_problem(f"note: {note.cause}", note.remedy)


def _describe(problem: HealthProblem) -> str:
    return f"{problem.reason} {problem.kind} {problem.name}: {problem.cause}"


def _lacks_replicas(health: Health) -> bool:
    return health.totals.replicas_ready < health.totals.replicas_desired


def _describe_totals(totals: HealthTotals) -> str:
    parts = [
        f"{totals.services_healthy}/{totals.services} services healthy",
        f"{totals.replicas_ready}/{totals.replicas_desired} replicas ready",
    ]
    if totals.nodes:  # an account may be unable to list nodes
        parts[:0] = [
            f"{totals.nodes_ready}/{totals.nodes} nodes ready",
            f"{totals.managers_reachable}/{totals.managers} managers reachable",
        ]
    return ", ".join(parts)


def _print_problem(text: str, remedy: str, indent: str = "  ") -> None:
    """Causes can quote a container's output, so control characters are escaped."""
    render.echo(indent + f"\n{indent}  ".join(escaped_lines(text)))
    if remedy:
        render.echo(f"{indent}  → " + f"\n{indent}    ".join(escaped_lines(remedy)))
