"""Value types for DNS resolution: the client's scope, records and answers."""

from dataclasses import dataclass, field
from typing import NamedTuple

from swarmpy.pb.dispatcher_pb2 import ServiceMember

TTL_S = 1
"""TTL of cluster records. It is short so that clients soon stop using a task that has exited."""


class ClientTask(NamedTuple):
    """The task that has sent a query."""

    service_id: str
    member: ServiceMember
    is_unready: bool = False


@dataclass(frozen=True, slots=True)
class ClientScope:
    """Determines which services a container can see, and how its short names are resolved."""

    networks: tuple[str, ...]
    """Network ids. If a task is reachable on several, the first is used."""
    stack: str = ""
    """The client's stack, or empty if it has none."""
    forwards: bool = True
    """False if the client has a second DNS server for the names that the swarm does not have."""
    task: ClientTask | None = field(default=None, compare=False)
    """None for a standalone container."""


@dataclass(frozen=True, slots=True, order=True)
class AddressRecord:
    """An A or AAAA record, depending on the address family."""

    address: str


@dataclass(frozen=True, slots=True, order=True)
class PointerRecord:
    """A PTR record."""

    name: str


@dataclass(frozen=True, slots=True, order=True)
class ServiceRecord:
    """An SRV record: the host name and number of a service port."""

    port: int
    name: str


@dataclass(frozen=True, slots=True, order=True)
class TextRecord:
    """A TXT record."""

    text: str


type Record = AddressRecord | PointerRecord | ServiceRecord | TextRecord


@dataclass(frozen=True, slots=True)
class Answer:
    """The answer for a name for which the cluster is authoritative."""

    records: tuple[Record, ...] = ()
    """Records of the requested type. Empty if the name exists but has none of that type."""
    exists: bool = True
    additional: tuple[tuple[str, AddressRecord], ...] = ()
    """The additional section: addresses of the names in `records`."""
    cname: str = ""
    """If set, the name is an alias of this one, which must be resolved upstream."""


NXDOMAIN = Answer(exists=False)
