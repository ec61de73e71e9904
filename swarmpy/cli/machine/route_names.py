"""Finds the host names of routes whose DNS records lead to only one node.

The client resolves them, because its view of DNS is closer to a visitor's than a node's is.
"""

import socket
import threading
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory
from swarmpy.client.transport.targets import SshAddress
from swarmpy.core.findings.catalogue.nodes import NAME_RESOLVES_TO_ONE_NODE
from swarmpy.pb.objects_pb2 import Node
from swarmpy.rpc.call_warnings import warn

RESOLVE_TIMEOUT_S: Final = 3.0


def warn_about_route_names(client: SyncClient, nodes: Iterable[Node]) -> None:
    """Warn about each of these nodes without which visitors cannot reach a route."""
    matches = (match for item in client.routes() for match in item.route.spec.matches)
    names = {host for match in matches for host in match.hosts if "*" not in host}
    if not names:
        return
    machines = inventory.recorded_machines()
    hosts = {node.id: _hosts_of(node, machines) for node in client.nodes().nodes}
    addresses = _resolve_all(names.union(*hosts.values()))
    owners: dict[str, set[str]] = {}
    for node_id, node_hosts in hosts.items():
        for host in node_hosts:
            for address in addresses[host]:
                owners.setdefault(address, set()).add(node_id)
    for node in nodes:
        own = {address for address, node_ids in owners.items() if node_ids == {node.id}}
        if affected := sorted(name for name in names if _depends_on(addresses[name], own)):
            warn(NAME_RESOLVES_TO_ONE_NODE(*affected, node=inventory.node_name(node)))


def _hosts_of(node: Node, machines: Mapping[str, str]) -> set[str]:
    """Return the names and addresses under which a node is known."""
    hosts = {node.status.address, node.spec.public_address}
    if node.id in machines:
        hosts.add(SshAddress.parse(machines[node.id]).host)
    return hosts - {""}


def _depends_on(addresses: set[str], own: set[str]) -> bool:
    """One IP version is enough, because the swarm seldom knows both addresses of a host."""
    ipv6 = {address for address in addresses if ":" in address}
    ipv4 = addresses - ipv6
    return any(family and family <= own for family in (ipv4, ipv6))


def _resolve_all(hosts: Collection[str]) -> dict[str, set[str]]:
    """Return the addresses of each host. A host that does not resolve in time has none."""
    found: dict[str, set[str]] = {host: set() for host in hosts}

    def look_up(host: str) -> None:
        with suppress(OSError, UnicodeError):
            found[host] = resolve(host)

    # A lookup cannot be cancelled, and the threads of an executor would delay the exit.
    threads = [threading.Thread(target=look_up, args=(host,), daemon=True) for host in hosts]
    for thread in threads:
        thread.start()
    deadline_s = time.monotonic() + RESOLVE_TIMEOUT_S
    for thread in threads:
        thread.join(deadline_s - time.monotonic())
    return dict(found)


def resolve(host: str) -> set[str]:
    return {str(one[4][0]) for one in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)}
