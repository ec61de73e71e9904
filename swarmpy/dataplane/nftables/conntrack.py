"""Finds and deletes conntrack entries that still direct clients to a removed endpoint.

The kernel picks an endpoint once per flow. An established TCP connection ends with its task, but
three kinds of flow would never move to another endpoint:

- UDP clients that keep sending from the same port.
- SCTP clients, which often reconnect from the same port. The entry lasts 10 s after the association
  ends, and each attempt refreshes it.
- TCP connections to a dead node that got no reply. Retries would go there for two minutes.

Source: the kernel's uapi/linux/netfilter/nfnetlink_conntrack.h.
"""

import os
import socket
import struct
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from swarmpy.core.model.protocol import PROTOCOL_BY_NUMBER, SCTP, TCP, UDP
from swarmpy.core.network.lost_tasks import Destination
from swarmpy.core.network.routing import Listener, VirtualPort
from swarmpy.dataplane.host import sysctls
from swarmpy.dataplane.netlink import NESTED, Message, Netlink, attribute, attributes
from swarmpy.dataplane.nftables.desired import ChangedEntries, Rules
from swarmpy.dataplane.nftables.skeleton import FLOW_MARK, PUBLISHED_MARK, VIRTUAL_MARK

ANY_MARK: Final = 0
_GET: Final = (1 << 8) | 1  # NFNL_SUBSYS_CTNETLINK, IPCTNL_MSG_CT_GET
_DELETE: Final = (1 << 8) | 2
_TUPLE_ORIGINAL, _TUPLE_REPLY, _MARK, _MARK_MASK = 1, 2, 8, 21
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_V4_SOURCE, _V4_DESTINATION = 1, 2
_PROTO_NUMBER, _PROTO_SOURCE_PORT, _PROTO_DESTINATION_PORT = 1, 2, 3
_STATE_OF_TCP, _TCP_STATE, _TIMEOUT = 1, 1, 7
_TCP_OPEN: Final = frozenset({b"\3", b"\4", b"\5"})
"""ESTABLISHED, and the two states of a half-closed connection."""
_STATE, _STATE_OF_SCTP, _SCTP_STATE = 4, 3, 1
_SCTP_ESTABLISHED: Final = 4
"""Lower states mean that there is no association. Higher states are those of a shutdown."""
_LONG_LIVED: Final = frozenset({UDP, SCTP})
_STATUS, _STATUS_MASK, _SEEN_REPLY = 3, 26, 2
_HAS_STATUS_FILTER: Final = tuple(map(int, os.uname().release.split(".")[:2])) >= (5, 15)
"""Older kernels ignore the status filter and would dump every connection."""
_FAMILY: Final = struct.pack("=BBH", socket.AF_INET, 0, 0)


@dataclass(frozen=True, slots=True)
class _Flow:
    raw: bytes
    """The original tuple, which identifies the entry to the kernel."""
    protocol: str
    address: str
    port: int
    """The original destination."""
    task: str
    """The destination address after DNAT."""
    is_open: bool
    """The flow is established, and may continue after its endpoint has been removed."""


@dataclass(frozen=True, slots=True)
class Translated:
    """A TCP connection whose destination was changed from `frontend` to `backend`."""

    raw: bytes
    client: Destination
    frontend: Destination
    backend: Destination
    is_open: bool
    silent_s: int
    """It has carried no packet for at least this long."""


@dataclass(frozen=True, slots=True)
class _ValidEndpoints:
    """The valid task addresses for each original destination."""

    virtual: Mapping[str, frozenset[str]]
    ports: Mapping[VirtualPort, frozenset[str]]
    published: Mapping[Listener, frozenset[str]]

    @property
    def is_empty(self) -> bool:
        return not self.virtual and not self.ports and not self.published

    def is_stale(self, flow: _Flow) -> bool:
        listener = Listener(flow.protocol, flow.port)
        port = VirtualPort(flow.address, listener)
        if port in self.ports:
            return flow.task not in self.ports[port]
        if flow.address in self.virtual:
            return flow.task not in self.virtual[flow.address]
        return listener in self.published and flow.task not in self.published[listener]


def delete_stale_flows(
    netfilter: Netlink, rules: Rules, changed: ChangedEntries, of_mark: int = FLOW_MARK
) -> bool:
    """Delete the UDP and SCTP flows of changed entries whose endpoint is no longer in `rules`.

    Returns: whether stale associations are still open. If so, call again to delete them once they
    end.

    Raises OSError.
    """
    valid = _valid_endpoints(rules, changed, _LONG_LIVED)
    if valid.is_empty:
        return False
    stale = [flow for flow in _flows(netfilter, of_mark, _LONG_LIVED) if valid.is_stale(flow)]
    ended = [flow for flow in stale if not flow.is_open]
    delete_flows(netfilter, ended)
    return len(ended) < len(stale)


def delete_unreplied_flows(netfilter: Netlink, rules: Rules, changed: ChangedEntries) -> None:
    """Delete the stale TCP connections that have had no reply. Raises OSError.

    The client retransmits after a second and then reaches another task.
    """
    valid = _valid_endpoints(rules, changed, {TCP})
    if valid.is_empty or not _HAS_STATUS_FILTER:
        return
    unreplied = _u32_attribute(_STATUS, 0) + _u32_attribute(_STATUS_MASK, _SEEN_REPLY)
    for mark in (VIRTUAL_MARK, PUBLISHED_MARK):
        flows = list(_flows(netfilter, mark, {TCP}, unreplied))
        delete_flows(
            netfilter, (flow for flow in flows if valid.is_stale(flow) and not flow.is_open)
        )


def translated_connections(netfilter: Netlink, backends: Iterable[str]) -> Iterator[Translated]:
    """Yield the connections that nftables or IPVS directs to these addresses. Raises OSError."""
    packed = [socket.inet_aton(address) for address in backends if ":" not in address]
    idle_timeout_s, *other_timeouts_s = (
        int(sysctls.read(f"netfilter/nf_conntrack_tcp_timeout_{name}") or 0)
        for name in ("established", "unacknowledged", "max_retrans", "fin_wait", "close_wait")
    )
    for body in netfilter.dump(Message(_GET, 0, _FAMILY)):
        if not any(address in body for address in packed):  # much faster than parsing
            continue
        entry = attributes(body[4:])
        if tcp := attributes(entry.get(_STATE, b"")).get(_STATE_OF_TCP):
            client, frontend = _ends(entry[_TUPLE_ORIGINAL])
            backend, _ = _ends(entry[_TUPLE_REPLY])
            if backend != frontend and socket.inet_aton(backend.address) in packed:
                is_open = attributes(tcp)[_TCP_STATE] in _TCP_OPEN
                left_s = int.from_bytes(entry.get(_TIMEOUT, b""))  # each packet restarts it
                silent_s = idle_timeout_s - left_s - 1 if left_s > max(other_timeouts_s) else 0
                yield Translated(
                    entry[_TUPLE_ORIGINAL], client, frontend, backend, is_open, silent_s
                )


def _ends(raw: bytes) -> Iterator[Destination]:
    """Yield the source and the destination of a tuple."""
    parts = attributes(raw)
    addresses, ports = attributes(parts[_TUPLE_IP]), attributes(parts[_TUPLE_PROTO])
    for at, port in ((_V4_SOURCE, _PROTO_SOURCE_PORT), (_V4_DESTINATION, _PROTO_DESTINATION_PORT)):
        yield Destination(socket.inet_ntoa(addresses[at]), int.from_bytes(ports[port]))


def _valid_endpoints(
    rules: Rules, changed: ChangedEntries, protocols: Collection[str]
) -> _ValidEndpoints:
    return _ValidEndpoints(
        virtual={vip.address: frozenset(rules.virtual.get(vip, ())) for vip in changed.virtual},
        ports={
            port: frozenset(address for address, _ in rules.ports.get(port, ()))
            for port in changed.ports
            if port.listener.protocol in protocols
        },
        published={
            listener: frozenset(hop.address for hop in rules.published.get(listener, ()))
            for listener in changed.listeners
            if listener.protocol in protocols
        },
    )


def delete_flows(netfilter: Netlink, flows: Iterable[_Flow | Translated]) -> None:
    deletions = [
        Message(_DELETE, 0, _FAMILY + attribute(_TUPLE_ORIGINAL | NESTED, flow.raw))
        for flow in flows
    ]
    netfilter.execute(deletions, missing_ok=True)


def _flows(
    netfilter: Netlink, of_mark: int, protocols: Collection[str], filters: bytes = b""
) -> Iterator[_Flow]:
    """Yield the flows that have a mark. `filters` are additional attributes to match."""
    marked = _u32_attribute(_MARK, of_mark) + _u32_attribute(_MARK_MASK, of_mark)
    for body in netfilter.dump(Message(_GET, 0, _FAMILY + marked + filters)):
        entry = attributes(body[4:])
        original, reply = attributes(entry[_TUPLE_ORIGINAL]), attributes(entry[_TUPLE_REPLY])
        protocol = attributes(original[_TUPLE_PROTO])
        protocol_name = PROTOCOL_BY_NUMBER.get(protocol[_PROTO_NUMBER][0])
        if protocol_name is None or protocol_name not in protocols:
            continue
        if _PROTO_DESTINATION_PORT not in protocol:  # the kernel does not track its ports
            continue
        yield _Flow(
            raw=entry[_TUPLE_ORIGINAL],
            protocol=protocol_name,
            address=socket.inet_ntoa(attributes(original[_TUPLE_IP])[_V4_DESTINATION]),
            port=int.from_bytes(protocol[_PROTO_DESTINATION_PORT], "big"),
            task=socket.inet_ntoa(attributes(reply[_TUPLE_IP])[_V4_SOURCE]),
            is_open=_is_open(protocol_name, entry),
        )


def _u32_attribute(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack(">I", value))


def _is_open(protocol: str, entry: Mapping[int, bytes]) -> bool:
    if protocol == TCP:
        return bool(int.from_bytes(entry[_STATUS], "big") & _SEEN_REPLY)
    if protocol == SCTP:
        state = attributes(attributes(entry[_STATE])[_STATE_OF_SCTP])[_SCTP_STATE][0]
        return state >= _SCTP_ESTABLISHED
    return False
