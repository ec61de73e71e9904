"""Decides what a host's firewall blocks that a node needs, and which commands allow it. Pure."""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from swarmpy.core.network.reserved_ports import (
    CONTROL_API,
    DOCKER_API,
    GOSSIP,
    METRICS,
    OVERLAYS,
    TRANSFERS,
)
from swarmpy.daemon.diagnostics.packet_filter import Packet, Table
from swarmpy.daemon.roles.listeners import all_ports
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.nftables.skeleton import INTERNAL_MARK
from swarmpy.dataplane.overlay.diff import VXLAN_PORT

UFW, FIREWALLD, IPTABLES, NFTABLES = "ufw", "firewalld", "iptables", "nftables"
INPUT, FORWARD = "input", "forward"
BRIDGE: Final = "swb4097"
"""Stands for all overlay bridges."""
ZONE_CHAIN: Final = re.compile(r"(?:filter_)?IN_(\w+?)(?:_(?:pre|log|deny|allow|post))?")
"""The chain of a firewalld zone, with either backend."""


@dataclass(frozen=True, slots=True)
class Filter:
    """One base chain that filters the host's input or forwarded traffic."""

    tool: str
    hook: str
    table: Table
    chain: str
    table_name: str = ""
    """The family and name of an nftables table."""


@dataclass(frozen=True, slots=True)
class Port:
    """A port that other hosts must reach."""

    number: int
    protocol: str = "tcp"
    is_for_nodes: bool = False
    """It must be open to every node; otherwise the administrator chooses the clients."""
    only_from: str = ""
    """The node to open it for. Set for VXLAN, which has no authentication."""
    is_optional: bool = False
    """The node works without it."""

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}" + (f" from {self.only_from}" * bool(self.only_from))


@dataclass(frozen=True, slots=True)
class HostFacts:
    interface: str
    """The interface that has the node's address."""
    address: str
    nodes: Collection[str] = ()
    bridges: Collection[str] = ()
    """The engine's bridges that tasks may use, other than those of overlays."""
    has_containers: bool = True


@dataclass(frozen=True, slots=True)
class Advice:
    blocked: Sequence[str]
    commands: Sequence[str]
    is_optional: bool = False
    """Only optional ports are blocked."""


def required_ports(
    settings: Settings, nodes: Collection[str], *, is_manager: bool, has_tunnels: bool
) -> Iterator[Port]:
    """Yield the ports of a node that other hosts must reach."""
    for one, purpose in all_ports(settings, is_manager=is_manager, has_tunnels=has_tunnels).items():
        if (one.port, purpose) == (VXLAN_PORT, OVERLAYS):
            yield from (Port(one.port, one.protocol, only_from=node) for node in sorted(nodes))
        elif (one.port, purpose) != (settings.metrics_port, METRICS):  # it is on loopback
            is_for_nodes = purpose in {CONTROL_API, GOSSIP, OVERLAYS, TRANSFERS}
            is_optional = purpose in {TRANSFERS, DOCKER_API, METRICS}
            yield Port(one.port, one.protocol, is_for_nodes, is_optional=is_optional)


def is_filtering(found: Filter, host: HostFacts) -> bool:
    """Return whether a chain drops connections to ports that no rule opens."""
    packet = _packet(Port(1), None, host)
    return found.hook == INPUT and not found.table.accepts(found.chain, packet)


def advise(found: Filter, ports: Sequence[Port], host: HostFacts) -> Advice:
    """Return what a chain blocks, and the commands that allow it."""
    blocked, commands, visited = [], [], list[str]()
    for port in ports if found.hook == INPUT else ():
        sources = [port.only_from] if port.only_from else host.nodes if port.is_for_nodes else ()
        packets = [_packet(port, source, host) for source in sources] or [_packet(port, None, host)]
        if not all(found.table.accepts(found.chain, packet, visited) for packet in packets):
            blocked.append(str(port))
            commands.append(_allow(found, port, _zone(visited), is_ipv6=":" in host.address))
        visited.clear()
    # With iptables the daemon and the engine add their own rules, and firewalld has a Docker zone.
    for name, packet, match in (
        _internal_traffic(found.hook, host) if found.tool == NFTABLES else ()
    ):
        if not found.table.accepts(found.chain, packet):
            blocked.append(name)
            commands.append(_nft(found, match))
    if commands and found.tool == FIREWALLD:
        commands.append("firewall-cmd --reload")
    needed = {str(port) for port in ports if not port.is_optional}
    optional = {str(port) for port in ports} - needed
    return Advice(list(dict.fromkeys(blocked)), commands, optional.issuperset(blocked))


def _packet(port: Port, source: str | None, host: HostFacts) -> Packet:
    is_ipv6 = ":" in host.address
    return Packet(port.protocol, port.number, host.interface, source, host.address, is_ipv6=is_ipv6)


def _internal_traffic(hook: str, host: HostFacts) -> Iterator[tuple[str, Packet, str]]:
    """Yield a name, a sample packet and an nft match for traffic that is not to a known port."""
    inbound = Packet("tcp", None, host.interface, is_ipv6=":" in host.address)
    replies = "ct state established,related"
    if hook == INPUT:
        yield "replies", replace(inbound, state="established"), replies
        yield "loopback traffic", replace(inbound, interface="lo"), "iif lo"
    if not host.has_containers or inbound.is_ipv6:
        return
    if hook == INPUT:
        # The marked traffic also includes a port that changes, so port 53 alone is not enough.
        packet = replace(inbound, interface=BRIDGE, ct_mark=INTERNAL_MARK)
        yield "DNS from containers", packet, f"ct mark & {INTERNAL_MARK:#x} != 0"
        return
    forwarded = replace(inbound, out_interface=BRIDGE)
    yield "replies to containers", replace(forwarded, state="established"), replies
    yield "published ports", replace(forwarded, is_dnat=True), "ct status dnat"
    for bridge in (BRIDGE, *host.bridges):
        match = f'iifname "{"swb*" if bridge == BRIDGE else bridge}"'
        yield "traffic from containers", replace(forwarded, interface=bridge), match


def _zone(visited: Sequence[str]) -> str:
    zones = [match[1] for chain in visited if (match := ZONE_CHAIN.fullmatch(chain))]
    return next((zone for zone in zones if not zone.startswith(("policy_", "allow-"))), "")


def _allow(found: Filter, port: Port, zone: str, *, is_ipv6: bool) -> str:
    number, protocol, source = port.number, port.protocol, port.only_from
    if found.tool == UFW:
        if source:
            return f"ufw allow proto {protocol} from {source} to any port {number}"
        return f"ufw allow {number}/{protocol}"
    if found.tool == FIREWALLD:
        command = "firewall-cmd --permanent" + f" --zone={zone}" * bool(zone)
        if source:
            rule = f"rule family={'ipv6' if is_ipv6 else 'ipv4'} source address={source}"
            return (
                f"{command} --add-rich-rule='{rule} port port={number} protocol={protocol} accept'"
            )
        return f"{command} --add-port={number}/{protocol}"
    if found.tool == IPTABLES:
        match = f"-s {source} " * bool(source) + f"-p {protocol} --dport {number}"
        return f"{'ip6tables' if is_ipv6 else 'iptables'} -I INPUT {match} -j ACCEPT"
    match = f"{'ip6' if is_ipv6 else 'ip'} saddr {source} " * bool(source)
    return _nft(found, f"{match}{protocol} dport {number}")


def _nft(found: Filter, match: str) -> str:
    return f"nft 'insert rule {found.table_name} {found.chain} {match} accept'"
