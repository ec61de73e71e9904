"""Redirects port 53 of the gateways to `DNS_SERVER_PORT`, so that a service can bind port 53.

The translation is stateless. A query is changed after the host's filters, and a response before
them, so firewalls, network policies and conntrack see only port 53, and no entry outlasts a rule.

Each process has its own table, numbered by a lock that it holds. During a handover, both tables do
the same, and each process removes only its own. A successor that binds port 53 itself, as release
0.5 does, therefore gets its queries.
"""

import socket
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from typing import Final

from swarmpy.core.network.reserved_ports import DNS_PORT, DNS_SERVER_PORT
from swarmpy.dataplane.host.changes import KernelChanges
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.fingerprint import generation, table_names
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.managed_table import ManagedTable
from swarmpy.dataplane.nftables.program import nft_program, run_nft
from swarmpy.errors import Unavailable
from swarmpy.system import linux

TABLE_PREFIX: Final = "swarmpy-dns-"
TABLES_MAX: Final = 256
DIRECT_SOURCE: Final = "127.0.0.1"
"""Queries from this address and their responses are not translated."""

BEFORE_CONNTRACK: Final = -350
BEFORE_PUBLISHED_PORTS: Final = -120
AFTER_FILTERS: Final = 95
"""IPVS follows at 98, and would take the query for one to a published port."""


class Redirect:
    """For one thread at a time. Every method blocks, and may raise Unavailable or OSError."""

    def __init__(self) -> None:
        # Changes are rare, and the library would keep several megabytes in this process.
        self._run = run_nft if nft_program() else Libnftables().run
        self.kernel_changes = KernelChanges()
        self._name, self._lock = _claim_table()
        self._table = ManagedTable(f"ip {self._name}", _netfilter, self._run)
        self._is_written = False

    def apply(self, gateways: Collection[str]) -> None:
        """Redirect exactly these addresses, and undo external changes."""
        self._table.write(_commands(self._name, gateways))
        is_first = not self._is_written
        self._is_written = True
        # A firewall that loads a saved ruleset brings back the tables of that time.
        if self._table.repair() or is_first:
            remove_abandoned_tables(self._run)

    def close(self) -> None:
        """Remove the table."""
        with self._lock, closing(self.kernel_changes):
            if self._is_written:
                self._run(_removal(self._name))


def can_redirect() -> bool:
    """Return whether this process may use nftables. It changes nothing."""
    try:
        Libnftables()
        with _netfilter() as netfilter:
            generation(netfilter)
    except Unavailable, OSError:
        return False
    return True


def remove_abandoned_tables(run: Callable[[str], object]) -> None:
    """Remove the tables of processes that were killed. Raises Unavailable or OSError."""
    with _netfilter() as netfilter:
        names = table_names(netfilter, "ip")
    for name in names:
        if name.startswith(TABLE_PREFIX):
            with suppress(OSError), linux.claim(name):
                run(_removal(name))


def _claim_table() -> tuple[str, socket.socket]:
    for number in range(TABLES_MAX):
        name = f"{TABLE_PREFIX}{number}"
        with suppress(OSError):
            return name, linux.claim(name)
    raise Unavailable(f"none of the tables {TABLE_PREFIX}* can be locked")


def _netfilter() -> closing[Netlink]:
    return closing(Netlink(NETFILTER))


def _removal(name: str) -> str:
    return f"add table ip {name}\ndelete table ip {name}\n"


def _commands(name: str, gateways: Collection[str]) -> str:
    """Return the commands that replace a table."""
    table = f"ip {name}"
    lines = [f"add table {table}", f"add set {table} gateways {{ type ipv4_addr; }}"]
    if gateways:
        lines.append(f"add element {table} gateways {{ {', '.join(sorted(gateways))} }}")
    hooks = {
        "arriving": f"nat hook prerouting priority {BEFORE_PUBLISHED_PORTS}",
        "from_host": f"nat hook output priority {BEFORE_PUBLISHED_PORTS}",
        "queries": f"filter hook input priority {AFTER_FILTERS}",
        "responses": f"filter hook output priority {BEFORE_CONNTRACK}",
    }
    lines += [f"add chain {table} {chain} {{ type {hook}; }}" for chain, hook in hooks.items()]
    to_gateway = f"ip daddr @gateways ip saddr != {DIRECT_SOURCE}"
    from_gateway = f"ip saddr @gateways ip daddr != {DIRECT_SOURCE}"
    for protocol in ("udp", "tcp"):
        query = f"{protocol} dport {DNS_PORT} {to_gateway}"
        response = f"{protocol} sport {DNS_SERVER_PORT} {from_gateway}"
        lines += [
            # Only the first DNAT applies, so these exempt the query from a published port 53.
            f"add rule {table} arriving {query} dnat to ip daddr",
            f"add rule {table} from_host {query} dnat to ip daddr",
            f"add rule {table} queries {query} {protocol} dport set {DNS_SERVER_PORT}",
            f"add rule {table} responses {response} {protocol} sport set {DNS_PORT}",
        ]
    return _removal(name) + "".join(f"{line}\n" for line in lines)
