"""The messages between a daemon and its traffic process, and their encoding as JSON.

The daemon sends `(number, order)`, and gets a `Reply` with that number. A process disconnects a
daemon whose `Hello` it cannot decode or that differs from the first one, and is then replaced. All
other messages therefore pass only between processes of one installation.
"""

import binascii
import json
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Final, Literal, NamedTuple

from google.protobuf.message import DecodeError, Message

from swarmpy.core.model.diff import changed_keys
from swarmpy.core.network.dual_stack import DualStack
from swarmpy.core.network.routing import Endpoint, Listener, Vip, VirtualPort
from swarmpy.core.network.session_affinity import AffinityTable
from swarmpy.ingress.ports import Port
from swarmpy.pb.dispatcher_pb2 import Guard, ServiceEndpoints
from swarmpy.pb.http_pb2 import IngressReport, TaskTraffic
from swarmpy.pb.ingress_local_pb2 import IngressChange, IngressRequests, IngressTrace
from swarmpy.pb.objects_pb2 import Task

VERSION: Final = 1
SOCKET_NAME: Final = "traffic.sock"

type ProxyKind = Literal["nftables", "ipvs", "mesh", "mesh with VIPs", "loopback"]
"""The first two are the fallbacks of these kernel data planes."""


class Hello(NamedTuple):
    """The first order. The result is whether an earlier process still has to be replaced."""

    fingerprint: str
    """Identifies the installation, and any other setting whose change needs a new process."""
    cluster_id: str
    published_address: str = ""
    ingress_ports: tuple[Port, ...] = ()
    unit: str = ""
    """The node's systemd unit, if it runs in one."""
    version: int = VERSION


class Heartbeat(NamedTuple):
    has_peers: bool


@dataclass(frozen=True)
class Serving:
    """The agent has installed its first tables. Whatever it has not installed is closed."""


class KeepGossip(NamedTuple):
    """Ends the previous gossip process. Unless `pid` is 0, it carries the socket of the next."""

    pid: int


class SetZone(NamedTuple):
    """Like each table, it holds the `changes` since the previous one of the connection."""

    services: Mapping[str, ServiceEndpoints | None]
    tasks: Mapping[str, Task | None]
    domain: str
    dual_stack: DualStack
    pids: Mapping[str, int | None]


class ServeDns(NamedTuple):
    """The result is the error, and whether this process itself listens."""

    network_id: str
    address: str


class KeepDns(NamedTuple):
    network_ids: frozenset[str]


class SetIngress(NamedTuple):
    change: IngressChange | None
    """None closes the ingress."""
    excluded: frozenset[int] = frozenset()


@dataclass(frozen=True)
class GetIngressReport:
    pass


class TraceIngress(NamedTuple):
    trace: IngressTrace


class SetProxy(NamedTuple):
    kind: ProxyKind
    changed: Mapping[str, Any]
    """The changed fields of the `RoutingTable`; for a mapping, its `changes`."""


class GetDraining(NamedTuple):
    kind: ProxyKind


class SetApiRelay(NamedTuple):
    """An empty `subnet` closes the relay. The result is its port, or an error message."""

    subnet: str
    port: int
    """The port that the routes lead to already, or 0."""
    managers: tuple[str, ...] | None
    """None until a leader has sent them; the relay then keeps those that it has."""


class Reply(NamedTuple):
    number: int
    result: Any
    ingress_draining: tuple[TaskTraffic, ...]
    mesh_counts: Mapping[str, int]
    ingress_requests: IngressRequests | None = None
    """The access log entries since the previous reply."""


type Order = (
    Hello | Heartbeat | Serving | KeepGossip | SetZone | ServeDns | KeepDns | SetIngress
    | GetIngressReport | TraceIngress | SetProxy | GetDraining | SetApiRelay
)  # fmt: skip
RECORDS: Final = (
    Hello, Heartbeat, Serving, KeepGossip, SetZone, ServeDns, KeepDns, SetIngress, GetIngressReport,
    TraceIngress, SetProxy, GetDraining, SetApiRelay, Reply, DualStack, Endpoint, Listener, Port,
    Vip, VirtualPort,
)  # fmt: skip
COLLECTIONS: Final = (tuple, frozenset, dict, AffinityTable)
MESSAGES: Final = (
    Guard, IngressChange, IngressReport, IngressRequests, IngressTrace, ServiceEndpoints, Task,
    TaskTraffic,
)  # fmt: skip
_TYPES: Final[Mapping[str, Any]] = {
    kind.__name__: kind for kind in (*RECORDS, *COLLECTIONS, *MESSAGES)
}


def changes[K, V](old: Mapping[K, V], new: Mapping[K, V]) -> dict[K, V | None]:
    """Return the new value of each key that has changed, and None for a removed one."""
    return {key: new.get(key) for key in changed_keys(old, new)}


def encode(value: object) -> bytes:
    return json.dumps(_to_json(value), separators=(",", ":")).encode()


def decode(data: bytes) -> Any:
    """Create values of the types listed above, and no others. Raises ValueError."""
    try:
        return _from_json(json.loads(data))
    except (LookupError, TypeError, DecodeError) as error:
        raise ValueError(f"invalid message: {error!r}") from error


def _to_json(value: Any) -> object:
    """Return a scalar as it is, and anything else as a list of its type's name and its parts."""
    if value is None or isinstance(value, str | int | float):
        return value
    name = type(value).__name__
    assert _TYPES.get(name) is type(value), f"{name} is not part of the protocol"
    if isinstance(value, Message):
        return [name, binascii.b2a_base64(value.SerializeToString()).decode()]
    if isinstance(value, dict):
        value = value.items()
    elif not isinstance(value, tuple | frozenset):
        value = [getattr(value, field.name) for field in fields(value)]
    return [name, *map(_to_json, value)]


def _from_json(value: object) -> Any:
    if not isinstance(value, list):
        return value
    kind, parts = _TYPES[value[0]], map(_from_json, value[1:])
    if kind in MESSAGES:
        return kind.FromString(binascii.a2b_base64(value[1]))
    return kind(parts) if kind in COLLECTIONS else kind(*parts)
