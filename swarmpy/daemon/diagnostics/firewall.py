"""Reads the host's firewall for `swarmpy doctor`. Nothing is changed."""

import contextlib
import json
import shutil
import socket
import subprocess
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any, Final

import psutil

from swarmpy.core.network.overlay import mac_of
from swarmpy.daemon.bootstrap import running_pid
from swarmpy.daemon.diagnostics.firewall_advice import (
    FIREWALLD,
    FORWARD,
    INPUT,
    IPTABLES,
    NFTABLES,
    UFW,
    Advice,
    Filter,
    HostFacts,
    Port,
    advise,
    is_filtering,
    required_ports,
)
from swarmpy.daemon.diagnostics.packet_filter import parse_iptables, parse_nftables
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.lifecycle.processes import listening_pid, traffic_pids
from swarmpy.daemon.roles.backends import needs_overlays
from swarmpy.daemon.roles.data_plane import installed_data_plane
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.host import rules
from swarmpy.dataplane.host.kernel import engine_bridges
from swarmpy.dataplane.overlay import task_port_rules
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.rpc.address import is_ip_address

TIMEOUT_S: Final = 20.0
PROGRAM_PATH: Final = "/usr/local/sbin:/usr/sbin:/sbin"


def check_firewall(
    settings: Settings, *, is_manager: bool, dashboard: Port | None
) -> dict[str, Advice]:
    """Return what each active firewall blocks, by the name of the tool that manages it."""
    host = _host_facts(settings)
    ports: list[Port] = []
    if not ip_address(settings.advertise_address).is_loopback:
        has_tunnels = needs_overlays(settings)
        ports += required_ports(
            settings, host.nodes, is_manager=is_manager, has_tunnels=has_tunnels
        )
        ports += [dashboard] if dashboard else []
        known = {(port.number, port.protocol) for port in ports}
        ports += [Port(*port) for port in sorted(_proxied_ports(settings) - known)]
    found: dict[str, Advice] = {}
    is_ipv6 = ":" in host.address
    for chain in (*_iptables_filters(is_ipv6), *_nftables_filters(is_ipv6)):
        advice = advise(chain, ports, host)
        before = found.get(chain.tool, Advice((), (), is_optional=True))
        if advice.blocked or is_filtering(chain, host):
            found[chain.tool] = Advice(
                list(dict.fromkeys([*before.blocked, *advice.blocked])),
                [*before.commands, *advice.commands],
                before.is_optional and advice.is_optional,
            )
    return found


def _host_facts(settings: Settings) -> HostFacts:
    address, interfaces = settings.bind_address, psutil.net_if_addrs()
    interface = next(
        (name for name, items in interfaces.items() if address in {a.address for a in items}), ""
    )
    nodes = {*KnownManagers(LocalDisk(), settings.state_dir).hosts(), *_other_nodes()}
    others = [
        node
        for node in sorted(nodes - {settings.advertise_address})
        if (":" in node) == (":" in address) and is_ip_address(node)
    ]
    bridges = [*({"docker0"} & interfaces.keys()), *sorted(engine_bridges())]
    return HostFacts(interface, address, others, bridges, settings.runtime != "process")


def _proxied_ports(settings: Settings) -> set[tuple[int, str]]:
    """Return the published ports that pass the input chain: all, unless nftables forwards them.

    The daemon binds each of them with every data plane.
    """
    if installed_data_plane(settings.state_dir) == "nftables":
        return set()
    addresses = {settings.published_on} if settings.published_on else {"::", "0.0.0.0"}  # noqa: S104
    sockets = daemon_sockets(settings) or ()
    return {(port, protocol) for address, port, protocol in sockets if address in addresses}


def daemon_sockets(
    settings: Settings, *, recursive: bool = False
) -> set[tuple[str, int, str]] | None:
    """Return the address, port and protocol of the daemon's listeners, or None if unknown."""
    pid = running_pid(settings.state_dir) or listening_pid(settings.socket_path)
    if not pid:
        return None
    sockets = set[tuple[str, int, str]]()
    with contextlib.suppress(psutil.Error):
        process = psutil.Process(pid)  # the supervisor, if there is one
        traffic = map(psutil.Process, traffic_pids(settings.state_dir))
        for owner in (process, *process.children(recursive), *traffic):
            for sock in owner.net_connections("inet"):
                if any(sock.laddr) and not any(sock.raddr):
                    protocol = "tcp" if sock.type == socket.SOCK_STREAM else "udp"
                    sockets.add((sock.laddr.ip, sock.laddr.port, protocol))
    return sockets or None


def _iptables_filters(is_ipv6: bool) -> Iterator[Filter]:
    table = parse_iptables(_output("ip6tables" if is_ipv6 else "iptables", "-w", "5", "-S"))
    tool = IPTABLES
    if table.chains.get("ufw6-before-input" if is_ipv6 else "ufw-before-input"):
        tool = UFW
    elif "INPUT_ZONES" in table.chains:
        tool = FIREWALLD
    yield Filter(tool, INPUT, table, "INPUT")


def _nftables_filters(is_ipv6: bool) -> Iterator[Filter]:
    """Yield the base chains of other programs, except the tables of iptables and the engine."""
    for item in _nft("list", "chains"):
        chain = item.get("chain", {})
        if (
            chain.get("type") == "filter"
            and chain["hook"] in {INPUT, FORWARD}
            and chain["family"] in {"inet", "ip6" if is_ipv6 else "ip"}
            and not chain["table"].startswith(("swarmpy", "docker"))
            and (chain["family"] == "inet" or chain["name"] not in {"INPUT", "FORWARD"})
        ):
            name = chain["family"], chain["table"]
            table = parse_nftables(_nft("list", "table", *name))
            tool = FIREWALLD if chain["table"] == FIREWALLD else NFTABLES
            yield Filter(tool, chain["hook"], table, chain["name"], " ".join(name))


def _nft(*argv: str) -> list[dict[str, Any]]:
    try:
        return list(json.loads(_output("nft", "--json", *argv))["nftables"])
    except ValueError:
        return []


def _output(program: str, *argv: str) -> str:
    """Return a program's output, or "" if it is not installed or fails."""
    path = shutil.which(program) or shutil.which(program, path=PROGRAM_PATH)
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        if path:
            result = subprocess.run(
                [path, *argv], capture_output=True, timeout=TIMEOUT_S, check=True
            )
            return result.stdout.decode(errors="replace")
    return ""


def untunneled_nodes(settings: Settings) -> list[str]:
    """Return the addresses of the nodes that exchange requests with this one in clear text."""
    table = task_port_rules.table_of(settings.advertise_address).split()
    maps = {one["map"]["name"]: one["map"] for one in _nft("list", "table", *table) if "map" in one}
    if "to_encrypted" not in maps:  # no port is published or routed
        return []
    peers = {host for host, _ in maps["to_encrypted"].get("elem", ())}
    senders = {mac for mac, _ in maps["from_encrypted"].get("elem", ())}
    # A node's data address is listed too, and its tunnel is known by that one.
    return sorted(node for node in _other_nodes() - peers if mac_of(node) not in senders)


def _other_nodes() -> set[str]:
    items = (item.get("set", {}) for item in _nft("list", "table", *rules.TABLE.split()))
    return {
        node
        for one in items
        if one.get("name", "").startswith("nodes")
        for node in one.get("elem", ())
    }
