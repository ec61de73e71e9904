"""Detects that the host has lost an address of the node, and computes the settings for a new one.

Behind 1:1 NAT the advertised address is never on the host. So an address counts as lost only if
it was seen here before, which `Settings.local_addresses` records. Such a node binds to the
host's private address instead.

An address that was detected is detected again when it is lost, but only on the same interface, so
that a node does not move to another network while its own is down.

While that network is down, a placeholder keeps the address usable within the host. The address
still counts as missing, so that the checks against clones apply.
"""

import asyncio
import errno
import ipaddress
import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

import structlog

from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.known_managers import KnownManagers
from swarmpy.daemon.roles.backends import has_net_admin, needs_overlays
from swarmpy.daemon.settings import (
    DEFAULT_ROUTE_HOSTS,
    Settings,
    default_address,
    listen_address_for,
    save,
)
from swarmpy.dataplane.host import placeholders
from swarmpy.errors import InvalidInput
from swarmpy.interfaces import Clock, Disk
from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.rpc.address import join_address, source_address, split_address
from swarmpy.rpc.dial import connect_error

log = structlog.get_logger()

RECORD_EVERY_S = 10.0
VPN_MTU_BYTES = 1420
"""WireGuard's default, for a placeholder whose real interface was never seen."""
ADDRESS_EVENTS = 0x10 | 0x100
"""RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR of rtnetlink(7)."""
FLAGS = {
    "advertise_address": "--advertise-addr",
    "listen_address": "--listen-addr",
    "data_address": "--data-addr",
    "published_address": "--published-addr",
}
"""The address settings, and the flags of `swarmpy start` that change them."""


def is_on_host(address: str) -> bool:
    """Return whether an IP address is assigned to this host, or is the wildcard. Sends nothing."""
    if placeholders.exists(address):
        return bool(placeholders.real_mtu(address))
    return can_bind(address)


def can_bind(address: str) -> bool:
    """Like `is_on_host`, but a placeholder counts too."""
    if ipaddress.ip_address(address).is_unspecified:
        return True
    try:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
            probe.connect(probe.getsockname())  # with ip_nonlocal_bind only this step fails
    except OSError as error:
        return error.errno not in {errno.EADDRNOTAVAIL, errno.ENETUNREACH, errno.EAFNOSUPPORT}
    return True


def address_towards(manager: str) -> str:
    """Return the local address towards a manager's "host:port", or "". IPv4 is preferred."""
    with suppress(OSError, UnicodeError):  # the join reports a name that does not resolve
        found = sorted(socket.getaddrinfo(*split_address(manager), type=socket.SOCK_STREAM))
        return source_address(*(str(entry[4][0]) for entry in found))
    return ""


def as_detected(settings: Settings) -> Settings:
    """Return the settings with a record that the user has not chosen the advertised address."""
    return replace(settings, detected_interface=_interface_of(settings.advertise_address))


def _interface_of(address: str) -> str:
    import psutil  # noqa: PLC0415  a daemon needs it only when its address is lost

    interfaces = psutil.net_if_addrs().items()
    return next((name for name, own in interfaces if address in {one.address for one in own}), "")


def redetected(settings: Settings, managers: Sequence[str]) -> Settings | None:
    """Return the settings for the successor of a detected address, if it is lost and has one."""
    old, interface = settings.advertise_address, settings.detected_interface
    if not interface or is_on_host(old):
        return None
    hosts = [host for host in (*managers, *DEFAULT_ROUTE_HOSTS) if (":" in host) == (":" in old)]
    new = source_address(*hosts)
    if new and _interface_of(new) == interface:
        with suppress(InvalidInput):  # another address of the node is lost too
            return replace(AddressChange(new).applied_to(settings), detected_interface=interface)
    return None


class AddressMovedError(Exception):
    """The node's new address is saved, and the daemon has to start again to use it."""


def with_local_addresses(settings: Settings) -> Settings:
    """Return the settings with a record of which of their addresses the host has, or had."""
    before = settings.local_addresses or []
    local = [
        address for address in _configured(settings) if address in before or is_on_host(address)
    ]
    return replace(settings, local_addresses=local)


def with_private_address(settings: Settings) -> Settings:
    """Return the settings with the host's own address, if the advertised one is behind NAT.

    That is the listen address if one is set, and otherwise the address of the default route.
    """
    advertised, private = settings.advertise_address, ""
    if (
        ":" not in advertised
        and advertised not in _seen_before(settings)
        and not is_on_host(advertised)
    ):
        recorded = settings.private_address
        candidates = (settings.listen_address, recorded, default_address())
        # The recorded address also applies while the network is not up yet.
        private = next(filter(_is_usable_behind_nat, candidates), recorded)
    if private == settings.private_address:
        return settings
    return replace(settings, private_address=private, address_change_pending=True)


def _is_usable_behind_nat(address: str) -> bool:
    if not address or ":" in address:
        return False
    parsed = ipaddress.ip_address(address)
    return not parsed.is_unspecified and not parsed.is_loopback and is_on_host(address)


def missing_addresses(settings: Settings) -> list[str]:
    """Return the node's addresses that should be on this host and are not."""
    expected = {*_seen_before(settings), settings.listen_address, settings.published_address}
    addresses = {*expected.intersection(_configured(settings)), settings.private_address} - {""}
    return sorted(address for address in addresses if not is_on_host(address))


def address_conditions(settings: Settings) -> Iterator[NodeCondition]:
    """Yield a condition for each address that the host has lost."""
    for address in missing_addresses(settings):
        name = next(
            name for name in (*FLAGS, "private_address") if getattr(settings, name) == address
        )
        change = f"swarmpy start {FLAGS[name]} NEW_ADDRESS" if name in FLAGS else "swarmpy restart"
        current = default_address()
        has_route = not ipaddress.ip_address(current).is_loopback
        found = f" (its default route uses {current})" if has_route else ""
        if placeholders.exists(address):
            found += "; its tasks can run, but do not reach other nodes"
        yield condition(
            Reason.ADDRESS_CHANGED,
            f"the {name.replace('_', ' ')} {address} is no longer on this host{found}",
            f"restore the address, or change it: {change}",
            needs_operator=True,
        )


def _configured(settings: Settings) -> list[str]:
    addresses = {getattr(settings, name) for name in FLAGS} - {""}
    return sorted(
        address for address in addresses if not ipaddress.ip_address(address).is_unspecified
    )


def _seen_before(settings: Settings) -> list[str]:
    if settings.local_addresses is not None:
        return settings.local_addresses
    from swarmpy.dataplane.overlay.lan import read_interface_networks  # noqa: PLC0415

    # Older versions kept no record. The outer address of a NAT is not in a directly attached
    # subnet, so an address that is in one was most likely the host's own.
    networks = read_interface_networks()
    return [
        address
        for address in _configured(settings)
        if any(ipaddress.ip_address(address) in network for network in networks)
    ]


class AddressWatch:
    """Keeps the record of local addresses up to date, and follows a detected address."""

    def __init__(
        self,
        settings: Settings,
        disk: Disk,
        clock: Clock,
        known: KnownManagers,
        is_manager: Callable[[], bool],
    ) -> None:
        """Blocks, and must not be called on a thread that runs an event loop."""
        self.is_duplicate: Callable[[], bool] = bool
        self.before_move: Callable[[], Awaitable[None]] | None = None
        self._known = known
        self._is_manager = is_manager
        self._next: Settings | None = None
        """The settings that the node moves to if the next check finds the same address."""
        self._placeholders: list[str] | None = None
        self._saved = settings
        self._settings = with_private_address(
            replace(settings, local_addresses=_seen_before(settings))
        )
        self._disk = disk
        self._clock = clock

    @property
    def settings(self) -> Settings:
        """The node's settings, including its private address."""
        return self._settings

    def missing(self) -> list[str]:
        return missing_addresses(self._settings)

    def are_usable(self) -> bool:
        """Return whether the host has each address that tasks need, or a placeholder for it."""
        return all(map(can_bind, self._missing_for_tasks()))

    def _missing_for_tasks(self) -> list[str]:
        settings = self._settings
        needed = {settings.bind_address, settings.data_bind_address, settings.listen_address}
        return [address for address in self.missing() if address in needed]

    async def update_placeholders(self) -> None:
        """Give a placeholder to exactly the addresses whose network is down."""
        if not has_net_admin():
            return
        try:
            wanted = [one for one in self._missing_for_tasks() if await self._is_network_down(one)]
            if wanted or wanted != self._placeholders:
                owner = str(self._settings.state_dir)
                mtu_bytes = self._settings.underlay_mtu_bytes or VPN_MTU_BYTES
                await asyncio.to_thread(placeholders.install, owner, wanted, mtu_bytes)
                if wanted != (self._placeholders or []):
                    log.warning("address_placeholders_changed", addresses=wanted)
                self._placeholders = wanted
            if real_bytes := placeholders.real_mtu(self._settings.data_bind_address):
                self._settings = replace(self._settings, underlay_mtu_bytes=real_bytes)
        except OSError as error:
            log.warning("address_placeholders_failed", error=str(error))

    async def _is_network_down(self, address: str) -> bool:
        """A host that is in that network with another address has moved, or is a clone."""
        settings = self._settings
        if self.is_duplicate() or placeholders.is_attached(address):
            return False
        if redetected(settings, self._known.hosts()):
            return False
        original = join_address(address, settings.gossip_port)
        return placeholders.exists(address) or bool(await connect_error(original))

    async def keep_placeholders(self) -> None:
        """Follow each change of the host's addresses. The placeholders outlive the daemon."""
        if not has_net_admin():
            return
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as events:
            events.bind((0, ADDRESS_EVENTS))
            while True:
                await self.update_placeholders()
                with suppress(OSError):  # a timeout, an overflow, or the end of the queue
                    async with asyncio.timeout(RECORD_EVERY_S if self.missing() else None):
                        await asyncio.get_running_loop().sock_recv(events, 1)
                    while events.recv(1):
                        pass

    def conditions(self) -> Iterator[NodeCondition]:
        if self._next is not None:
            yield condition(Reason.ADDRESS_CHANGED, f"moving to {self._next.advertise_address}")
        elif not self.is_duplicate():  # the refusal has the right remedy
            yield from address_conditions(self._settings)

    def change_applied(self) -> None:
        """Record that the agent has a session from the advertised address."""
        self._settings = replace(self._settings, address_change_pending=False)
        self._try_to_save()

    async def run(self) -> None:
        """Record addresses as they appear on the host. Raises AddressMovedError."""
        while True:
            self._settings = with_local_addresses(self._settings)
            self._try_to_save()
            before, self._next = self._next, await self._successor()
            if before is not None and before == self._next and self._try_to_save(before):
                if self._is_manager():
                    self._known.update_addresses([before.api_address])
                log.warning("address_moved", address=before.advertise_address)
                if self.before_move is not None:
                    await self.before_move()
                raise AddressMovedError
            await self._clock.sleep(RECORD_EVERY_S)

    async def _successor(self) -> Settings | None:
        settings = self._settings
        if not settings.detected_interface or self.is_duplicate():
            return None
        moved = redetected(settings, self._known.hosts())
        if moved is None or not self._is_manager():
            return moved
        # No leader keeps a manager's clone from voting, or from leading a second swarm.
        is_alone = set(self._known.hosts()) <= {settings.advertise_address}
        return moved if is_alone and await connect_error(settings.raft_address) else None

    def _try_to_save(self, settings: Settings | None = None) -> bool:
        settings = settings or self._settings
        try:
            if settings != self._saved:
                save(settings, self._disk)
        except OSError as error:
            log.warning("local_addresses_not_saved", error=str(error))
            return False
        self._saved = settings
        return True


@dataclass(frozen=True, slots=True)
class AddressChange:
    """New addresses for an existing node; an empty one is not given."""

    advertise_address: str = ""
    listen_address: str = ""
    data_address: str = ""
    published_address: str = ""

    def applied_to(self, settings: Settings) -> Settings:
        """Return the new settings. Addresses that equal the advertised one change with it.

        Raises:
            InvalidInput: an address is invalid, or the node could not work with it.
        """
        old = settings.advertise_address
        new = self.advertise_address or old

        def choose(given: str, current: str) -> str:
            return given or (new if current == old else current)

        changed = replace(
            settings,
            advertise_address=new,
            detected_interface="" if self.advertise_address else settings.detected_interface,
            address_change_pending=settings.address_change_pending or new != old,
            listen_address=listen_address_for(
                new, choose(self.listen_address, settings.listen_address)
            ),
            data_address=choose(self.data_address, settings.data_address),
            published_address=choose(self.published_address, settings.published_address),
        ).checked()
        if changed == settings:
            return settings
        _check_usable(settings, changed)
        seen = _seen_before(settings)
        # The host may have moved behind NAT, keeping its outer address.
        if self.data_address or self.listen_address not in {"", "0.0.0.0", "::"}:  # noqa: S104
            seen = [address for address in seen if address != new]
        return with_local_addresses(replace(changed, local_addresses=seen))


def _check_usable(before: Settings, after: Settings) -> None:
    for name in ("listen_address", "published_address"):
        address = getattr(after, name)
        if address and not is_on_host(address):
            raise InvalidInput(
                f"the {name.replace('_', ' ')} would be {address}, which is not on this host",
                remedy=f"check the address; behind NAT, give the host's own with {FLAGS[name]}",
            )
    if needs_overlays(before) != needs_overlays(after):
        raise InvalidInput(
            "a node cannot move between a loopback address and a network address: its container "
            "networks are of different kinds",
            remedy="drain the node, delete its swarm state with swarmpy leave, and join with the "
            "new address; for the only manager, "
            "swarmpy backup and swarmpy restore",
        )
