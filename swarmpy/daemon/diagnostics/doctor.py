"""`swarmpy doctor`: checks this host for problems and suggests fixes."""

import errno
import os
import re
import shutil
import socket
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from swarmpy.client.transport.local import LocalClient
from swarmpy.core.cluster.protocol_versions import UPGRADE_REMEDY
from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.port_remedies import RESOLVED_REMEDY
from swarmpy.core.network.ports import describe_wrong_sysctl, sysctl_remedy
from swarmpy.core.network.reserved_ports import (
    CONTROL_API,
    DASHBOARD,
    DNS_PORT,
    DNS_SERVER_PORT,
    GOSSIP,
    OVERLAYS,
    RAFT,
    RESOLVED,
    TRANSFERS,
)
from swarmpy.core.network.routing import Listener
from swarmpy.daemon.addresses import address_conditions, is_on_host
from swarmpy.daemon.bootstrap import running_pid
from swarmpy.daemon.diagnostics import probe
from swarmpy.daemon.diagnostics.cluster_checks import (
    incompatibilities,
    missing_programs,
)
from swarmpy.daemon.diagnostics.conditions import Reason
from swarmpy.daemon.diagnostics.firewall import check_firewall, daemon_sockets, untunneled_nodes
from swarmpy.daemon.diagnostics.firewall_advice import Port
from swarmpy.daemon.diagnostics.readiness import wait_until_ready
from swarmpy.daemon.install import interpreter
from swarmpy.daemon.install.layout import python_of_process
from swarmpy.daemon.keys.renewal import validity_problem
from swarmpy.daemon.lifecycle.processes import listening_pid
from swarmpy.daemon.lifecycle.startup_log import log_location
from swarmpy.daemon.roles.backends import (
    encryption_backend,
    has_net_admin,
    needs_overlays,
    overlay_unsupported_reason,
)
from swarmpy.daemon.roles.data_plane import installed_data_plane, policy_fault, select_data_plane
from swarmpy.daemon.roles.host_network import OUTBOUND_NAT_LOST, OutboundNat
from swarmpy.daemon.roles.listeners import INGRESS, all_ports
from swarmpy.daemon.settings import Settings, is_member, load
from swarmpy.dataplane.host.sysctls import wrong_sysctls
from swarmpy.dataplane.overlay.isolation import isolation_error
from swarmpy.errors import SwarmPyError
from swarmpy.observe.port_holder import port_holder, program_on
from swarmpy.pb.local_pb2 import LOCK_KIND_NONE
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.grpc_transport import is_listening
from swarmpy.runtime.docker.client import engine_version
from swarmpy.runtime.docker.images.pull import ZSTD_ENGINE
from swarmpy.security.node_identity import StoredIdentity

FREE_BYTES_MIN = 1 << 30
FILES_MIN = 4096
SPARE_ADDRESS = "127.83.53.1"
"""Nothing binds this address specifically, so a conflict here means a wildcard listener."""
DNS_REMEDY = (
    f"run the daemon as root, install nftables, and keep port {DNS_SERVER_PORT} free. "
    "Until then, containers can resolve services only through the engine's DNS: "
    "docs/guides/service-discovery.md"
)
PERSISTENCE_HINTS = {
    "nftables": "# to keep these rules after a reboot, also add them to /etc/nftables.conf",
    "iptables": "# to keep these rules after a reboot, also add them to your saved iptables rules",
}
PORT_REMEDY = "stop the program using it, or use another port"
WARNING = "warning: "
RELAYED = "images and volumes pass through the leader, which is slower"
EXPIRES_SOON_S = 7 * 86400.0
SETTLE_S = 5.0
"""How long to wait for a node that has just started, or is in an election."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one check. Its fields are the keys of the JSON and YAML output."""

    name: str
    ok: bool
    what: str
    remedy: str = ""

    @property
    def needs_attention(self) -> bool:
        """A warning does not fail the command, but its remedy is shown."""
        return not self.ok or self.what.startswith(WARNING)


def check(settings: Settings) -> list[Finding]:
    """Run all checks and return the results in the order in which problems should be fixed."""
    dashboard = _dashboard(settings)
    return [
        _python(settings),
        _engine(settings),
        _disk(settings),
        _open_files(),
        *_dns(settings),
        _data_plane(settings),
        *_overlays(settings),
        *_host_network(settings, dashboard),
        *_node(settings, dashboard),
    ]


def _dashboard(settings: Settings) -> Port | None:
    """Return the port on which a running manager is to serve the dashboard."""
    if not is_member(settings.state_dir):
        return None
    settings = load(settings.state_dir, LocalDisk())
    status = wait_until_ready(settings, 0) if is_listening(settings.socket_path) else None
    if status is None or not status.dashboard_port:
        return None
    return Port(status.dashboard_port, is_for_nodes=status.dashboard_has_host)


def _python(settings: Settings) -> Finding:
    """Describe the Python of the running daemon, which may differ from that of this command."""
    if is_member(settings.state_dir):
        settings = load(settings.state_dir, LocalDisk())
    pid = listening_pid(settings.socket_path)
    python = (python_of_process(pid) if pid else None) or Path(sys.executable)
    try:
        return Finding("python", ok=True, what=interpreter.describe(python))
    except OSError as error:
        what = f"the daemon cannot start again: {error.filename}: {error.strerror}"
        remedy = "repair the installation: docs/reference/installation.md"
        return Finding("python", ok=False, what=what, remedy=remedy)


def _engine(settings: Settings) -> Finding:
    try:
        version = engine_version(settings.engine_host)
    except SwarmPyError as error:
        remedy = error.remedy or "start it: systemctl start docker"
        return Finding("docker", ok=False, what=error.message, remedy=remedy)
    major = re.match(r"docker (\d+)\.", version)
    if major and int(major[1]) < ZSTD_ENGINE:
        what = f"{WARNING}{version} cannot pull images whose layers are compressed with zstd"
        remedy = f"upgrade to Docker Engine {ZSTD_ENGINE} or later"
        return Finding("docker", ok=True, what=what, remedy=remedy)
    return Finding("docker", ok=True, what=version)


def _disk(settings: Settings) -> Finding:
    path = settings.state_dir
    while not path.exists():
        path = path.parent
    free = shutil.disk_usage(path).free
    return Finding(
        "disk",
        free >= FREE_BYTES_MIN,
        f"{free / (1 << 30):.1f} GiB free at {path}",
        "free some disk space: writes fail when the disk is full",
    )


def _open_files() -> Finding:
    import resource  # noqa: PLC0415  Linux and macOS only

    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    return Finding("open files", hard >= FILES_MIN, f"limit {hard}", "raise it: ulimit -n 65536")


def _dns(settings: Settings) -> Iterator[Finding]:
    """Check that the DNS server can listen on the gateway addresses of networks."""
    if settings.runtime == "process":
        return
    from swarmpy.dataplane.host.dns_redirect import can_redirect  # noqa: PLC0415  Linux only

    is_redirected = can_redirect() and not _gateway_port_error(DNS_SERVER_PORT)
    port = DNS_SERVER_PORT if is_redirected else DNS_PORT
    if error := _gateway_port_error(port):
        yield Finding("names", ok=False, what=f"port {port}: {error}", remedy=DNS_REMEDY)
        return
    yield Finding("names", ok=True, what=f"port {port} is free on the network gateways")
    program = program_on(DNS_PORT, UDP)
    if program and program.name == RESOLVED:
        holder = port_holder(DNS_PORT, UDP)
        what = f"{holder} has port {DNS_PORT}; if a service needs it: {RESOLVED_REMEDY}"
        yield Finding("names", ok=True, what=what)


def _gateway_port_error(port: int) -> str:
    """Return why a port cannot be bound on a new address by UDP and TCP, or ""."""
    errors = (_bind_error(Listener(protocol, port), SPARE_ADDRESS) for protocol in (UDP, TCP))
    return next(filter(None, errors), "")


def _data_plane(settings: Settings) -> Finding:
    if is_member(settings.state_dir):
        settings = load(settings.state_dir, LocalDisk())
    if installed := installed_data_plane(settings.state_dir):
        return Finding(
            "data plane", ok=True, what=f"{installed}: this node's rules are in the kernel"
        )
    try:
        choice = select_data_plane(settings)
    except SwarmPyError as error:
        return Finding("data plane", ok=False, what=error.message, remedy=error.remedy)
    return Finding("data plane", ok=True, what=f"{choice.name}: {choice.reason}")


def _overlays(settings: Settings) -> Iterator[Finding]:
    if needs_overlays(settings):
        problem = overlay_unsupported_reason(settings)
        remedy = "until this is fixed, containers cannot reach other nodes: docs/guides/networks.md"
        yield Finding("overlay", ok=not problem, what=problem or "VXLAN", remedy=remedy)
        if not problem:
            backend = encryption_backend()
            yield Finding(
                "encryption",
                ok=bool(backend),
                what=backend or "the kernel has neither WireGuard nor /dev/net/tun",
                remedy="modprobe wireguard, or modprobe tun; until then, "
                "encrypted networks cannot be used",
            )
            if nodes := untunneled_nodes(settings):
                yield Finding(
                    "tunnels",
                    ok=False,
                    what=f"requests to and from {', '.join(nodes)} travel in clear text",
                    remedy="upgrade those nodes, give all nodes addresses of one family, and run "
                    "swarmpy doctor there; see docs/guides/published-ports.md",
                )
            problem = isolation_error()
            yield Finding(
                "isolation",
                ok=not problem,
                what=problem or "nftables",
                remedy="install the package nftables; until then, networks are isolated "
                "only by the engine's rules, which by default cover only IPv4",
            )


def _host_network(settings: Settings, dashboard: Port | None) -> Iterator[Finding]:
    """Check the sysctls and the firewall."""
    if is_member(settings.state_dir):
        settings = load(settings.state_dir, LocalDisk())
    for wrong in wrong_sysctls(installed_data_plane(settings.state_dir)):
        yield Finding(
            "sysctl", ok=False, what=describe_wrong_sysctl(wrong), remedy=sysctl_remedy(wrong)
        )
    if OutboundNat(settings).is_lost():
        lost = OUTBOUND_NAT_LOST
        yield Finding("outbound NAT", ok=False, what=lost.cause, remedy=lost.remedy)
    if not has_net_admin():
        yield Finding("firewall", ok=True, what="not checked: run swarmpy doctor as root")
        return
    firewalls = check_firewall(settings, is_manager=_is_manager(settings), dashboard=dashboard)
    if not firewalls:
        yield Finding("firewall", ok=True, what="this host does not filter incoming connections")
    for tool, advice in firewalls.items():
        if not advice.blocked:
            yield Finding("firewall", ok=True, what=f"{tool} allows the ports that this node needs")
            continue
        commands = [*advice.commands, *filter(None, [PERSISTENCE_HINTS.get(tool)])]
        what = f"{tool} blocks {', '.join(advice.blocked)}"
        if advice.is_optional:
            is_relayed = f"{settings.transfer_port}/tcp" in advice.blocked
            what = f"{WARNING}{what}, so {RELAYED if is_relayed else 'no other host can use it'}"
        yield Finding("firewall", advice.is_optional, what, remedy="\n".join(commands))


def _node(settings: Settings, dashboard: Port | None) -> Iterator[Finding]:
    if not is_member(settings.state_dir):
        yield from _ports(settings, dashboard)
        yield Finding("node", ok=True, what="not in a swarm yet; run swarmpy init or swarmpy join")
        return
    settings = load(settings.state_dir, LocalDisk())
    daemon = _daemon(settings)
    yield daemon
    yield from _addresses(settings)
    yield from _ports(settings, dashboard)
    readiness = list(_readiness(settings)) if daemon.ok else []  # it may renew meanwhile
    yield _certificate(settings)
    yield from readiness
    yield from _containers(settings) if daemon.ok and settings.runtime != "process" else ()
    for reason in incompatibilities(settings.socket_path) if daemon.ok else ():
        yield Finding("versions", ok=False, what=reason, remedy=UPGRADE_REMEDY)
    for package, feature in missing_programs(settings.socket_path) if daemon.ok else ():
        what = f"is not installed, and the swarm uses {feature}"
        yield Finding(package, ok=False, what=what, remedy=f"install the package {package}")


def _containers(settings: Settings) -> Iterator[Finding]:
    """Check that policies are enforced, and run the probe."""
    if fault := policy_fault(settings, installed_data_plane(settings.state_dir) or "mesh"):
        yield Finding("policies", not fault.blocks_tasks, fault.cause, fault.remedy)
    if os.geteuid() or overlay_unsupported_reason(settings):
        yield Finding("probe", ok=True, what="not run: it needs root and an engine on this host")
        return
    try:
        for action, error in probe.probe(settings.engine_host, has_policies=fault is None):
            what = f"a container cannot {action}: {error}" if error else f"a container can {action}"
            yield Finding("probe", not error, what, probe.REMEDIES[action])
    except SwarmPyError as error:
        remedy = "check that docker run works, and that no other swarmpy doctor is running"
        yield Finding("probe", ok=False, what=f"cannot run: {error.message}", remedy=remedy)


def _addresses(settings: Settings) -> Iterator[Finding]:
    conditions = list(address_conditions(settings))
    for condition in conditions:
        yield Finding("address", ok=False, what=condition.message, remedy=condition.remedy)
    if not conditions:
        address = settings.advertise_address
        nat = "is not on this host, which is correct only behind NAT"
        if settings.private_address:
            nat = f"is not on this host: NAT must forward it to {settings.private_address}"
        where = "is on this host" if is_on_host(address) else nat
        yield Finding("address", ok=True, what=f"{address} {where}")


def _readiness(settings: Settings) -> Iterator[Finding]:
    """Yield the conditions that the daemon reports, except those that `_addresses` covers."""
    status = wait_until_ready(settings, SETTLE_S)
    if status.ready:
        yield Finding("ready", ok=True, what="connected to the leader")
    else:
        for condition in status.conditions:
            if condition.reason != Reason.ADDRESS_CHANGED:
                what = f"{condition.reason}: {condition.message}"
                yield Finding("ready", ok=False, what=what, remedy=condition.remedy)


def _ports(settings: Settings, dashboard: Port | None) -> Iterator[Finding]:
    """Check that no other program has a port of the node. For a member, yield only conflicts."""
    is_new = not is_member(settings.state_dir)
    ports = all_ports(
        settings, is_manager=_is_manager(settings), has_tunnels=needs_overlays(settings)
    )
    if dashboard:
        ports[Listener(TCP, dashboard.number, "")] = DASHBOARD
    is_running = not is_new and is_listening(settings.socket_path)
    sockets = daemon_sockets(settings, recursive=True) if is_running else set()
    own = {entry[1:] for entry in sockets or ()}
    for one, purpose in ports.items():
        name = f"port {one.port}" + "/udp" * (one.protocol != TCP)
        # A member's tunnels belong to the kernel, and a service may have its ingress ports.
        may_be_own = sockets is None or (not is_new and purpose in {OVERLAYS, INGRESS})
        if may_be_own or (one.port, one.protocol) in own:
            continue
        if problem := _bind_error(one, one.address or settings.listen_address):
            yield _port_conflict(name, purpose, problem)
        elif is_new:
            yield Finding(name, ok=True, what="free")


def _port_conflict(name: str, purpose: str, problem: str) -> Finding:
    if purpose == DASHBOARD:
        what = f"{problem}, so this manager does not serve the dashboard"
        remedy = "stop the program using it, or run swarmpy dashboard enable with another --port"
        return Finding(name, ok=False, what=what, remedy=remedy)
    if purpose == TRANSFERS:
        remedy = "stop the program using it, or set another transfer_port"
        return Finding(name, ok=True, what=f"{WARNING}{problem}, so {RELAYED}", remedy=remedy)
    is_optional = purpose not in {RAFT, CONTROL_API, GOSSIP}
    what = f"{WARNING * is_optional}{problem}; it is needed for {purpose}"
    return Finding(name, is_optional, what, remedy=PORT_REMEDY)


def _bind_error(listener: Listener, address: str) -> str:
    kind = socket.SOCK_STREAM if listener.protocol == TCP else socket.SOCK_DGRAM
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
            probe.bind((address, listener.port))
    except OSError as error:
        return "" if error.errno == errno.EADDRNOTAVAIL else str(error.strerror)  # see _addresses
    return ""


def _is_manager(settings: Settings) -> bool:
    """A host that is not in a swarm may become a manager."""
    return not is_member(settings.state_dir) or bool(LocalDisk().list_dir(settings.raft_dir))


def _daemon(settings: Settings) -> Finding:
    if is_listening(settings.socket_path):
        if _is_locked(settings):
            return Finding("daemon", ok=False, what="is locked", remedy="swarmpy unlock")
        return Finding("daemon", ok=True, what=f"listening on {settings.socket_path}")
    pid = running_pid(settings.state_dir)
    remedy = f"check {log_location(settings.state_dir)}"
    what = f"process {pid} is not responding" if pid else "is not running"
    return Finding("daemon", ok=False, what=what, remedy=remedy)


def _is_locked(settings: Settings) -> bool:
    try:
        return LocalClient(settings.socket_path).lock() != LOCK_KIND_NONE
    except SwarmPyError:
        return False


def _certificate(settings: Settings) -> Finding:
    try:
        identity = StoredIdentity.load(LocalDisk(), settings.state_dir)
    except SwarmPyError as error:
        return Finding("certificate", ok=False, what=error.message, remedy=error.remedy)
    if identity is None:
        return Finding("certificate", ok=False, what="is missing", remedy="join again")
    if not identity.is_valid_at(time.time()):
        return Finding(
            "certificate",
            ok=False,
            what=validity_problem(identity, time.time()),
            remedy="check the clock; swarmpy start renews the certificate or reports why it cannot",
        )
    left_s = identity.expires_at_s - time.time()
    return Finding(
        "certificate",
        left_s > EXPIRES_SOON_S,
        f"node {identity.node_id}, {left_s / 86400:.0f} days left",
        "the node renews it when it can reach a manager; check the daemon's log",
    )
