"""Detects that the host has lost an address of the node, and computes the settings for a new one.

Behind 1:1 NAT the advertised address is never on the host. So an address counts as lost only if
it was seen here before, which `Settings.local_addresses` records. Such a node binds to the
host's private address instead.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
from collections.abc import Iterator
from dataclasses import dataclass, replace

import structlog

from swarmpy.daemon.diagnostics.conditions import Reason, condition
from swarmpy.daemon.roles.backends import needs_overlays
from swarmpy.daemon.settings import Settings, default_address, listen_address_for, save
from swarmpy.errors import InvalidInput
from swarmpy.interfaces import Clock, Disk
from swarmpy.pb.local_pb2 import NodeCondition

log = structlog.get_logger()

RECORD_EVERY_S = 10.0
FLAGS = {
    "advertise_address": "--advertise-addr",
    "listen_address": "--listen-addr",
    "data_address": "--data-addr",
    "published_address": "--published-addr",
}
"""The address settings, and the flags of `swarmpy start` that change them."""


def is_on_host(address: str) -> bool:
    """Return whether an IP address is assigned to this host, or is the wildcard. Sends nothing."""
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
    """Keeps the record of local addresses up to date while the daemon runs."""

    def __init__(self, settings: Settings, disk: Disk, clock: Clock) -> None:
        """Blocks, and must not be called on a thread that runs an event loop."""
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

    def conditions(self) -> Iterator[NodeCondition]:
        return address_conditions(self._settings)

    def change_applied(self) -> None:
        """Record that the agent has dealt with a new advertised address. Raises OSError."""
        self._settings = replace(self._settings, address_change_pending=False)
        self._save()

    async def run(self) -> None:
        """Record addresses as they appear on the host, until cancelled."""
        while True:
            self._settings = with_local_addresses(self._settings)
            if self._settings != self._saved:
                try:
                    self._save()
                except OSError as error:
                    log.warning("local_addresses_not_saved", error=str(error))
            await self._clock.sleep(RECORD_EVERY_S)

    def _save(self) -> None:
        save(self._settings, self._disk)
        self._saved = self._settings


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
