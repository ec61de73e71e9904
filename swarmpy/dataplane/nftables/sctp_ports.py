"""Reserves published SCTP ports, which kernel rules forward but the mesh router does not.

Each port has a bound socket that is not listening. This detects and identifies a program that
already uses the port, stops others from taking it, and refuses clients that match no rule.
"""

import socket
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from swarmpy.core.model.diff import without
from swarmpy.core.model.protocol import SCTP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.dataplane.mesh.ports import covered_by_wildcard, describe_bind_error, open_port

CONNTRACK: Final = Path("/proc/sys/net/netfilter")
ANY_ADDRESS: Final = "0.0.0.0"  # noqa: S104  rules are for IPv4


class SctpPorts:
    """Used by one thread. Opening the first port may block while the kernel loads its module."""

    def __init__(self, published_address: str = "", conntrack: Path = CONNTRACK) -> None:
        """`conntrack` is the directory of the kernel's conntrack sysctls."""
        self._host = published_address or ANY_ADDRESS
        self._conntrack = conntrack
        self._sockets: dict[Listener, socket.socket] = {}

    def reserve(self, table: RoutingTable) -> tuple[RoutingTable, Mapping[tuple[str, int], str]]:
        """Reserve exactly the published SCTP ports in a table.

        Returns: the part of the table that this kernel supports, and (protocol, port) -> error for
        each port that is not open.
        """
        published = [endpoint for endpoint in table.endpoints if endpoint.protocol == SCTP]
        virtual = [port.listener for port in table.ports if port.listener.protocol == SCTP]
        reserved = set(published) - covered_by_wildcard(published, self._host)
        for listener in self._sockets.keys() - reserved:
            self._sockets.pop(listener).close()
        if not published and not virtual:
            return table, {}
        if reason := self._unsupported_reason():
            errors = {(SCTP, o.port): f"port {o.port}/sctp: {reason}" for o in published + virtual}
            ports = {
                port: targets
                for port, targets in table.ports.items()
                if port.listener.protocol != SCTP
            }
            return replace(table, endpoints=without_sctp(table.endpoints), ports=ports), errors
        return table, self._open(reserved)

    def close(self) -> None:
        """Release all ports."""
        for sock in self._sockets.values():
            sock.close()
        self._sockets.clear()

    def _open(self, listeners: set[Listener]) -> dict[tuple[str, int], str]:
        errors = {}
        for listener in listeners - self._sockets.keys():
            if ":" in (address := listener.address or self._host):
                reason = f"port {listener.port}/sctp cannot listen on {address}: IPv4 only"
                errors[SCTP, listener.port] = reason
                continue
            try:
                self._sockets[listener] = open_port(self._host, listener)
            except OSError as error:
                errors[SCTP, listener.port] = describe_bind_error(listener, self._host, error)
        return errors

    def _unsupported_reason(self) -> str:
        """Return why this kernel cannot forward SCTP, or "" if it can."""
        try:
            socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP).close()
        except OSError:
            return "this kernel does not support SCTP; run modprobe sctp on that host"
        tracks_sctp = (self._conntrack / "nf_conntrack_sctp_timeout_established").exists()
        if not tracks_sctp and (self._conntrack / "nf_conntrack_max").exists():
            return "this kernel has no conntrack support for SCTP (CONFIG_NF_CT_PROTO_SCTP)"
        return ""


def without_sctp(
    endpoints: Mapping[Listener, tuple[Endpoint, ...]],
) -> Mapping[Listener, tuple[Endpoint, ...]]:
    return without(endpoints, [endpoint for endpoint in endpoints if endpoint.protocol == SCTP])
