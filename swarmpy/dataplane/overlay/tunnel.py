"""The WireGuard tunnel between this node and all others, in its own network namespace.

    the host's namespace                         │  the tunnel's namespace
    container ─ bridge swb ─ VXLAN device swx ─────── its UDP socket ─ swt: WireGuard ─┐
                                       UDP 7949 ◀──────────────────────────────────────┘

A VXLAN device sends and receives in the namespace where it was created. The devices of encrypted
networks are created in a namespace that contains only the tunnel. Whatever fails, their frames
cannot leave in cleartext, and only frames authenticated by a peer can enter. Nodes have the same
addresses inside the namespace as outside.
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from swarmpy.core.network.dual_stack import MTU_MIN_BYTES as IPV6_MTU_MIN_BYTES
from swarmpy.dataplane.host import path_routes
from swarmpy.dataplane.overlay import namespace
from swarmpy.dataplane.overlay.echo import echo
from swarmpy.dataplane.overlay.namespace import inside, namespace_path
from swarmpy.dataplane.overlay.wireguard import (
    WIREGUARD_BACKENDS,
    WireGuardBackend,
    first_available,
)
from swarmpy.dataplane.rtnetlink import Rtnetlink, link_settings

OVERHEAD_BYTES: Final = 60
"""WireGuard over IPv4: IP 20, UDP 8, WireGuard 32."""
OVERHEAD_IPV6_BYTES: Final = 80
NAT_KEEPALIVE_S: Final = 25
"""Below the 30 s after which many NAT routers forget an idle UDP flow."""


def overhead_bytes(address: str) -> int:
    """Return the tunnel's per-packet overhead for this address family."""
    return OVERHEAD_IPV6_BYTES if ":" in address else OVERHEAD_BYTES


def names_of(node_id: str) -> tuple[str, str]:
    """Return the names of a node's tunnel namespace and of the interface in it."""
    return f"swarmpy-{node_id}", f"swt{sha256(node_id.encode()).hexdigest()[:10]}"


class Tunnel:
    """The private key exists only in the memory of this process and the backend. All
    calls block.
    """

    def __init__(
        self,
        node_id: str,
        address: str,
        netns: str | None = None,
        backends: tuple[WireGuardBackend, ...] = WIREGUARD_BACKENDS,
        bind_address: str = "",
    ) -> None:
        """`address` is this node's data address, and `bind_address` the host's own behind NAT."""
        self.bind_address = bind_address or address
        self._keepalive_s = NAT_KEEPALIVE_S if self.bind_address != address else 0
        self.netns, self.interface = names_of(node_id)
        self._address = address
        self._outside = netns
        self._backends = backends
        self._best = first_available(backends, netns)
        self._backend = self._existing_backend()
        self._peers: dict[str, bytes] = {}
        self._preshared: dict[bytes, bytes] = {}
        """The preshared key last set for each peer, by public key."""
        self._underlay_mtu_bytes = 0
        self._private = X25519PrivateKey.from_private_bytes(self._existing_key() or os.urandom(32))

    @property
    def public_key(self) -> bytes:
        return self._private.public_key().public_bytes_raw()

    @property
    def exists(self) -> bool:
        return self._backend is not None

    @property
    def description(self) -> str:
        """Description of the backend that is or would be used. Empty if none is available."""
        backend = self._backend or self._best
        return backend.description if backend is not None else ""

    def refresh(self) -> Mapping[str, bytes]:
        """Read the tunnel's current state. Returns the public keys of peers by address."""
        self._backend = self._existing_backend()
        self._peers = {}
        if self._backend is not None:
            try:
                self._peers = self._backend.peers(self.interface, self.netns)
            except OSError:
                self._backend = None  # its process has exited
        return self._peers

    def ensure(self, underlay_mtu_bytes: int) -> bool:
        """Create the tunnel if it does not exist.

        Returns whether the namespace is new, in which case existing VXLAN devices are not connected
        to it.

        Raises:
            OSError: the tunnel cannot be created on this host.
        """
        with inside(self._outside):
            path_mtu_bytes = path_routes.limited(underlay_mtu_bytes)
        if ":" in self._address:  # with less, the interface would lose its IPv6 address
            path_mtu_bytes = max(path_mtu_bytes, IPV6_MTU_MIN_BYTES + OVERHEAD_IPV6_BYTES)
        underlay_mtu_bytes = min(underlay_mtu_bytes, path_mtu_bytes)
        if self._backend is not None:
            is_inherited = not self._underlay_mtu_bytes
            if is_inherited and self._backend.is_outdated(
                self.interface, self.bind_address, self._keepalive_s
            ):
                self._replace(self._backend, underlay_mtu_bytes)
            elif underlay_mtu_bytes != self._underlay_mtu_bytes:
                self._set_mtu(underlay_mtu_bytes)
            return False
        is_new = not namespace.exists(self.netns)
        if is_new:
            namespace.create(self.netns)
        self._backend = self._start_backend(underlay_mtu_bytes)
        return is_new

    def set_peers(
        self, peers: Mapping[str, bytes], preshared: Mapping[bytes, bytes], *, keep_others: bool
    ) -> None:
        """Configure these peers, by address. Other peers are removed unless `keep_others` is set.

        `preshared` is as in `OverlayNetwork`.

        Raises:
            OSError: the backend is gone.
        """
        assert self._backend is not None
        for address, key in list(self._peers.items()):
            is_other = address not in peers and not keep_others
            if is_other or peers.get(address, key) != key:
                self._backend.remove_peer(self.interface, self.netns, key)
                del self._peers[address]
                self._preshared.pop(key, None)
        for address, key in peers.items():
            previous = self._preshared.get(key, b"")
            secret = preshared.get(key, previous)
            if address != self._address and (address not in self._peers or secret != previous):
                self._backend.put_peer(
                    self.interface, self.netns, address, key, secret, self._keepalive_s
                )
                self._peers[address], self._preshared[key] = key, secret

    def probe_peers(self) -> dict[str, float | None]:
        """Return each peer's round-trip time in seconds for a full-size packet, or None.

        Raises:
            OSError: the tunnel has just been removed.
        """
        peers = list(self._peers)
        if not peers:
            return {}
        with self._inside() as route:
            link = route.existing_link(self.interface)
        with inside(self._outside):  # the interface follows a reduced path a few seconds later
            mtu = path_routes.limited(link.mtu_bytes, overhead_bytes(self._address))
        with inside(self.netns):
            round_trips = echo(dict.fromkeys(peers, 0), mtu)
        return {address: round_trips.get(address) for address in peers}

    def remove(self) -> None:
        """Remove the tunnel, its namespace, and the devices that use it."""
        if namespace.exists(self.netns):
            self._remove_interface()
        namespace.remove(self.netns)
        for backend in self._backends:
            backend.clean_up(self.interface)
        self._backend, self._peers, self._preshared = None, {}, {}

    def _remove_interface(self) -> None:
        """Delete the interface from both namespaces, since it may not have been moved yet."""
        for netns in (self._outside, self.netns):
            with inside(netns), Rtnetlink() as route:
                route.delete_link(self.interface)

    def _start_backend(self, underlay_mtu_bytes: int) -> WireGuardBackend:
        """Start the tunnel with the best available backend."""
        if self._best is None:
            raise OSError(errno.ENODEV, "the kernel has neither WireGuard nor /dev/net/tun")
        self._remove_interface()
        self._best.create(self.interface, self.bind_address, self._outside)
        self._move_to_namespace()
        self._set_mtu(underlay_mtu_bytes)
        self._best.set_private_key(self.interface, self.netns, self._private.private_bytes_raw())
        return self._best

    def _replace(self, old: WireGuardBackend, underlay_mtu_bytes: int) -> None:
        """Start a new backend with the same key and peers."""
        peers = old.peers(self.interface, self.netns)
        preshared = old.preshared_keys(self.interface, self.netns)
        self._backend, self._peers, self._preshared = None, {}, {}
        self._backend = self._start_backend(underlay_mtu_bytes)
        self.set_peers(peers, preshared, keep_others=True)
        self.probe_peers()  # starts handshakes: peers would use their old sessions for 15 s more

    def _set_mtu(self, underlay_mtu_bytes: int) -> None:
        """Set the MTU so that encrypted packets are not fragmented."""
        settings = link_settings(mtu_bytes=underlay_mtu_bytes - overhead_bytes(self._address))
        with self._inside() as route:
            route.set_link(route.existing_link(self.interface).index, settings)
        self._underlay_mtu_bytes = underlay_mtu_bytes

    def _move_to_namespace(self) -> None:
        """Move the interface into the tunnel's namespace, where it is the only one."""
        with (
            namespace_path(self.netns).open() as target,
            inside(self._outside),
            Rtnetlink() as route,
        ):
            index = route.existing_link(self.interface).index
            route.set_link(index, link_settings(netns_fd=target.fileno()))
        is_ipv6 = ":" in self._address
        with self._inside() as route:
            index = route.existing_link(self.interface).index
            route.set_address(index, f"{self._address}/{128 if is_ipv6 else 32}")
            route.set_link(index, up=True)
            route.set_route("::/0" if is_ipv6 else "0.0.0.0/0", index)

    def _existing_backend(self) -> WireGuardBackend | None:
        """Return the backend of the existing tunnel, if any."""
        if not namespace.exists(self.netns):
            return None
        with self._inside() as route:
            link, addresses = route.link(self.interface), route.addresses()
        if link is None or not link.is_up:
            return None
        if not any(
            (own.interface, own.address) == (link.index, self._address) for own in addresses
        ):
            return None
        return next((backend for backend in self._backends if backend.kind == link.kind), None)

    def _existing_key(self) -> bytes:
        """Return the existing tunnel's private key. One without a key is incomplete and
        recreated.
        """
        key = b""
        if self._backend is not None:
            with contextlib.suppress(OSError):
                key = self._backend.private_key(self.interface, self.netns)
        if not key:
            self._backend = None
        return key

    @contextlib.contextmanager
    def _inside(self) -> Iterator[Rtnetlink]:
        with inside(self.netns), Rtnetlink() as route:
            yield route
