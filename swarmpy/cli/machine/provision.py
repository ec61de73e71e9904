"""The steps of `machine init` and `machine add`."""

import json
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from swarmpy import SyncClient, __version__
from swarmpy.cli.commands.access.context import warn_if_overridden
from swarmpy.cli.commands.access.public_addresses import record_public_address
from swarmpy.cli.machine import inventory
from swarmpy.cli.machine.host import STATE_DIR, Host, HostFacts, log_in, report, secret_line
from swarmpy.cli.machine.package import Package
from swarmpy.cli.machine.replacement import Replacement, warn_if_lost_node_matches
from swarmpy.cli.output import render
from swarmpy.client.transport import contexts
from swarmpy.client.transport.contexts import Context
from swarmpy.client.transport.targets import SshAddress
from swarmpy.core.findings.catalogue.nodes import TWO_MANAGERS
from swarmpy.daemon.install.version_skew import skew_problem
from swarmpy.errors import AlreadyExists, SwarmPyError, TimedOut, WrongState
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.objects_pb2 import Cluster
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NODE_STATE_READY, NodeRole
from swarmpy.rpc.call_warnings import warn
from swarmpy.security.certificates import Subject

TOKEN_TTL_S = 600.0
READY_TIMEOUT_S = 120.0


@dataclass(frozen=True, slots=True)
class Setup:
    """How a new host is installed and configured."""

    package: Package
    installs_engine: bool
    compiles: bool
    node_flags: Sequence[str]
    """The flags for `swarmpy init` or `swarmpy join`."""


def init(address: SshAddress, name: str, setup: Setup) -> None:
    """Make the host the first manager of a swarm, and a context for it the current one.

    Raises:
        AlreadyExists: the context exists and belongs to another swarm.
        WrongState: the host is a worker.
    """
    existing = contexts.load().contexts.get(name)
    report(address, "Checking the host")
    with log_in(address) as host:
        facts = inspect_host(host)
        setup.package.check_host(host)
        if existing is not None:
            _check_replaceable(existing, address, facts.node)
        if facts.node is None:
            _install(host, facts, setup)
            host.report("Creating the swarm")
            host.swarmpy("init", "--no-token", *setup.node_flags, show=True)
        elif facts.node.role == NODE_ROLE_MANAGER:
            _resume(host, setup, "The host is already a manager")
        else:
            raise WrongState(
                f"{address.host} is a worker of swarm {facts.node.cluster_id}",
                remedy="name a manager of that swarm, or remove it with swarmpy machine rm first",
            )
        node = facts.node or host.facts().node
        _doctor(host, "policies", "probe")
    assert node is not None
    with contexts.edit() as stored:
        context = stored.contexts.get(name) or Context(name, str(address))
        if context.cluster_id != node.cluster_id:
            context = Context(name, str(address), description=context.description)
        context = replace(context, cluster_id=node.cluster_id)
        stored.contexts[name] = context.with_machine(node.node_id, str(address))
        stored.current = name
    with SyncClient.connect(context=name) as client:
        _wait_until_ready(client, address, node.node_id, NODE_ROLE_MANAGER)
        record_public_address(client, client.node(node.node_id), address)
        if facts.node is not None and client.cluster().spec.autolock:  # its output may be lost
            render.warn("autolock is on: make sure that you have the key of swarmpy unlock-key")
    render.echo(f"✔ {address.host} is a manager, and the context {name} is now the current one")
    render.echo("Add hosts with swarmpy machine add USER@HOST, or run swarmpy stack deploy.")
    warn_if_overridden(name)


def add(
    address: SshAddress, role: NodeRole.ValueType | None, setup: Setup, replaced: str = ""
) -> None:
    """Join the host to the selected swarm. A `role` of None accepts a member's present role.

    `replaced` names the lost node whose place the host takes.

    Raises:
        WrongState: the host belongs to another swarm or has another role, or the client's version
            is too far from the swarm's.
    """
    with SyncClient.connect() as client:
        report(address, "Checking the host")
        with log_in(address) as host:
            facts = inspect_host(host)
            setup.package.check_host(host)
            replacement = Replacement(client, host, replaced, facts.node) if replaced else None
            if replacement is None:
                node = _add_host(client, host, facts, role, setup)
            else:
                node = _replace_node(client, host, facts, role, setup, replacement)
            _doctor(host, "policies", "probe")
        is_manager = node.role == NODE_ROLE_MANAGER
        inventory.record(node.node_id, address, is_manager=is_manager)
        _wait_until_ready(client, address, node.node_id, node.role)
        record_public_address(client, client.node(node.node_id), address)
        if replacement is None:
            warn_if_lost_node_matches(client, address, node.node_id)
        else:
            replacement.recover_data(node.node_id)
        managers = sum(other.HasField("manager") for other in client.nodes().nodes)
    render.echo(f"✔ {address.host} is a {_role_name(node.role)} of the swarm")
    if is_manager and managers == 2 and facts.node is not None:  # otherwise join has warned
        warn(TWO_MANAGERS())


def _add_host(
    client: SyncClient, host: Host, facts: HostFacts, role: NodeRole.ValueType | None, setup: Setup
) -> Subject:
    if facts.node is not None:
        _check_member(host.address, facts.node, client.cluster(), client.nodes(), role)
        _resume(host, setup, "The host is already in this swarm")
        return facts.node
    _check_version(client.nodes())
    _install(host, facts, setup)
    return _join(client, host, role, setup.node_flags)


def _replace_node(
    client: SyncClient,
    host: Host,
    facts: HostFacts,
    role: NodeRole.ValueType | None,
    setup: Setup,
    replacement: Replacement,
) -> Subject:
    """The host joins as a worker, so that a failed join cannot cost the quorum."""
    if facts.node is None or replacement.must_leave:
        _check_version(client.nodes())
        if replacement.must_leave:
            host.report("Stopping its former node; its data stays")
            host.swarmpy("stop")  # a former manager must not act on its own state as it leaves
            host.swarmpy("leave", "--force")
        _install(host, facts, setup)
        replacement.prepare_data()
        node = _join(client, host, None, [f"--hostname={replacement.name}", *setup.node_flags])
    elif facts.node.node_id == replacement.lost.id:
        return _add_host(client, host, facts, role, setup)  # the node only has to be started
    else:
        node = _add_host(client, host, facts, None, setup)
        replacement.prepare_data(node.node_id)
    _wait_until_ready(client, host.address, node.node_id, node.role)
    return replace(node, role=replacement.take_place(node.node_id, role))


def inspect_host(host: Host) -> HostFacts:
    """Return the host's facts. Raises WrongState if it has a node, but no program to run it."""
    facts = host.facts()
    if facts.node is not None and not host.run("command -v swarmpy || true").strip():
        raise WrongState(
            f"{host.address.host} has the state of a node in {STATE_DIR}, but no swarmpy command",
            remedy="run install.sh there to keep that node, or move the directory away to start a "
            "new one, and repeat this command",
        )
    return facts


def _check_replaceable(existing: Context, address: SshAddress, node: Subject | None) -> None:
    """Allow a context of the host's swarm, and one that knows no other host."""
    if node is not None and node.cluster_id == existing.cluster_id:
        return
    if {existing.host, *existing.managers, *existing.machines.values()} != {str(address)}:
        raise AlreadyExists(
            f"the context {existing.name!r} exists, and belongs to another swarm",
            remedy=f"choose another name with --name, or run swarmpy context rm {existing.name}",
        )


def _check_version(swarm: ListNodesResponse) -> None:
    versions = {inventory.node_name(node): node.description.swarmpy_version for node in swarm.nodes}
    if problem := skew_problem(__version__, versions):
        raise WrongState(
            f"the host would get this client's version, but {problem}",
            remedy="use a client of the swarm's version",
        )


def _check_member(
    address: SshAddress,
    found: Subject,
    cluster: Cluster,
    swarm: ListNodesResponse,
    role: NodeRole.ValueType | None,
) -> None:
    leave = f"to delete its state, run swarmpy leave --force on {address.host}"
    if found.cluster_id != cluster.id:
        raise WrongState(
            f"{address.host} belongs to another swarm ({found.cluster_id})", remedy=leave
        )
    node = next((node for node in swarm.nodes if node.id == found.node_id), None)
    if node is None:
        names = (inventory.node_name(x) for x in cluster.former_nodes if x.id == found.node_id)
        name = next(names, "")
        raise WrongState(
            f"{address.host} was removed from this swarm",
            remedy=f"to join it again, add --replace {name}" if name else leave,
        )
    if role not in {None, node.spec.role}:
        change = "promote" if role == NODE_ROLE_MANAGER else "demote"
        raise WrongState(
            f"{address.host} is already a {_role_name(node.spec.role)} of this swarm",
            remedy=f"swarmpy node {change} {inventory.node_name(node)}",
        )


def _install(host: Host, facts: HostFacts, setup: Setup) -> None:
    if facts.has_snap_engine:
        raise WrongState(
            f"{host.address.host} has Docker from Snap, which is not supported: it cannot mount "
            "secrets or project directories",
            remedy="save its volumes, run snap remove docker there, and repeat this command",
        )
    options = [] if setup.compiles else ["--no-compile"]
    if setup.installs_engine and not facts.has_engine:
        options.append("--with-docker")
    host.report(f"Sending SwarmPy {__version__} ({setup.package.size_bytes / 1e6:.1f} MB)")
    install = setup.package.install_command("--no-advice", *options)
    host.run(f"{setup.package.unpack_script()}; {install}", setup.package.write_archive)
    _doctor(host)


def _doctor(host: Host, *names: str) -> None:
    """Report the checks with these names, or else all that need attention."""
    for finding in json.loads(host.run("swarmpy doctor --format json || [ $? = 1 ]") or "[]"):
        what = finding["what"].removeprefix("warning: ")
        if names and finding["name"] not in names:
            continue
        if not finding["ok"] or what != finding["what"]:  # init and join refuse what is fatal
            host.report(f"warning: {finding['name']}: {what}")
            for line in finding["remedy"].splitlines():
                host.report(f"  {line}")
        elif names:
            host.report(f"{finding['name']}: {what}")


def _resume(host: Host, setup: Setup, state: str) -> None:
    """Start a node that an earlier run has created."""
    host.report(f"{state}; making sure that its node runs")
    if setup.node_flags:
        render.warn(
            f"the node exists already, so these flags are ignored: {shlex.join(setup.node_flags)}"
        )
    host.swarmpy("start")


def _join(
    client: SyncClient, host: Host, role: NodeRole.ValueType | None, flags: Sequence[str]
) -> Subject:
    token = client.create_token(role or NODE_ROLE_WORKER, ttl_s=TOKEN_TTL_S)
    try:
        swarm = client.nodes()
        leaders = [node.manager.raft_address for node in swarm.nodes if node.id == swarm.leader_id]
        manager = [*leaders, *token.join_addresses][0]
        host.report(f"Joining the swarm at {manager}")
        arguments = ("join", *flags, "--token", "-", "--", manager)
        host.swarmpy(*arguments, stdin=secret_line(token.secret), show=True)
    except BaseException:
        with suppress(SwarmPyError):  # it expires anyway
            client.revoke_token(token.token.id)
        raise
    node = host.facts().node
    assert node is not None
    return node


def _wait_until_ready(
    client: SyncClient, address: SshAddress, node_id: str, role: NodeRole.ValueType
) -> None:
    def is_ready() -> bool:
        swarm = client.nodes()
        states = [node.status.state for node in swarm.nodes if node.id == node_id]
        has_role = role != NODE_ROLE_MANAGER or node_id in swarm.manager_ids_reachable
        return states == [NODE_STATE_READY] and has_role

    report(address, "Waiting until the node is ready")
    late = TimedOut(
        f"the node on {address.host} is not ready after {READY_TIMEOUT_S:.0f} s",
        remedy="run swarmpy doctor on that host, and check the ports between the hosts: "
        "docs/operations/ports.md",
    )
    inventory.wait_until(is_ready, READY_TIMEOUT_S, late)


def _role_name(role: NodeRole.ValueType) -> str:
    return "manager" if role == NODE_ROLE_MANAGER else "worker"
