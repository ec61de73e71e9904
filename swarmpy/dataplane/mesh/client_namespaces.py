"""Finds a container's network namespace by its address, in order to connect from there.

A node has no unique address on an overlay: remote tasks would reply to their own gateway. From the
client's namespace, tasks are reached by the client's own path and see its address.
"""

import socket
import struct
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from swarmpy.dataplane.netlink import ROUTE, Message, Netlink, attribute, attributes
from swarmpy.dataplane.overlay.namespace import DIRECTORY, inside
from swarmpy.dataplane.rtnetlink import RTM_GETADDR, RTM_GETLINK, RTM_GETNSID

MISSES_MAX: Final = 16
"""Maximum number of failed lookups until `clear_misses` is called.

A sender can spoof addresses, and each scan delays traffic by a few milliseconds.
"""

_ADDRESS: Final = struct.Struct("=B3xi")
_LINK_BYTES, _NAMESPACE_BYTES = 16, 4
_IFA_LOCAL, _IFLA_MASTER, _IFLA_LINK_NETNSID, _NETNSA_NSID, _NETNSA_FD = 2, 10, 37, 1, 3


class ClientNamespaces:
    """The namespaces attached to one bridge. None is held open, so each ends with its container."""

    def __init__(self, bridge: int) -> None:
        self._bridge = bridge
        self._cache: dict[str, tuple[Path, int]] = {}
        """Address -> namespace file, which is valid as long as it has this inode."""
        self._misses: set[str] = set()

    def namespace_of(self, address: str) -> Path | None:
        """Return the namespace of an address, or None for the host or an unknown address.

        Raises OSError.
        """
        may_scan = address not in self._misses and len(self._misses) < MISSES_MAX
        if (found := self._cached(address)) is None and may_scan:
            self._cache = dict(self._scan())
            if (found := self._cached(address)) is None:
                self._misses.add(address)
        return found

    def clear_misses(self) -> None:
        """Allow new lookups for addresses that were not found. Thread-safe."""
        self._misses = set()

    def _cached(self, address: str) -> Path | None:
        with suppress(KeyError, OSError):
            path, inode = self._cache[address]
            if path.stat().st_ino == inode:
                return path
        return None

    def _scan(self) -> Iterator[tuple[str, tuple[Path, int]]]:
        """Scan the namespaces on the bridge. Others are ignored: they can claim any address."""
        for inode, path in bridged_namespaces(self._bridge).items():
            with suppress(OSError):  # the namespace has just been deleted
                yield from ((address, (path, inode)) for address in addresses_in(path))


def bridged_namespaces(bridge: int = 0) -> dict[int, Path]:
    """Return the namespaces on a bridge, or with 0 on any bridge, by inode. Raises OSError."""
    found: dict[int, Path] = {}
    with closing(Netlink(ROUTE)) as route:
        request = bytes(_LINK_BYTES) + attribute(_IFLA_MASTER, struct.pack("=i", bridge))
        links = route.dump(Message(RTM_GETLINK, 0, request))
        ports = [attributes(link[_LINK_BYTES:]) for link in links]
        attached = {port.get(_IFLA_LINK_NETNSID) for port in ports if _IFLA_MASTER in port}
        for inode, path in _namespaces().items():
            with suppress(OSError):  # the namespace has just been deleted
                if _id_of(route, path) in attached:
                    found[inode] = path
    return found


def addresses_in(namespace: Path) -> dict[str, int]:
    """Return IPv4 address -> interface index. Raises OSError."""
    request = Message(RTM_GETADDR, 0, _ADDRESS.pack(socket.AF_INET, 0))
    found: dict[str, int] = {}
    with inside(namespace), closing(Netlink(ROUTE)) as route:
        for body in route.dump(request):
            address = socket.inet_ntoa(attributes(body[_ADDRESS.size :])[_IFA_LOCAL])
            found.setdefault(address, _ADDRESS.unpack_from(body)[1])
    return found


def _namespaces() -> dict[int, Path]:
    """Return the namespaces that have a name or a process, by inode."""
    found: dict[int, Path] = {}
    for path in (
        *DIRECTORY.glob("*"),
        *(process / "ns/net" for process in Path("/proc").glob("[0-9]*")),
    ):
        with suppress(OSError):
            found.setdefault(path.stat().st_ino, path)
    return found


def _id_of(route: Netlink, namespace: Path) -> bytes:
    with namespace.open() as file:
        request = bytes(_NAMESPACE_BYTES) + attribute(_NETNSA_FD, struct.pack("=I", file.fileno()))
        return attributes(route.request(Message(RTM_GETNSID, 0, request))[_NAMESPACE_BYTES:])[
            _NETNSA_NSID
        ]
