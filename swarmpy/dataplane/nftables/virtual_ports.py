"""Ports of virtual addresses that lead to other ports, in nft's own language. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TypeAlias

from swarmpy.core.changes import changed_keys
from swarmpy.core.protocol import PROTOCOLS
from swarmpy.core.routing import VirtualPort
from swarmpy.dataplane.nftables.commands import (
    chain,
    chosen,
    elements,
    new_ways,
    way,
)
from swarmpy.dataplane.nftables.skeleton import FLOW_MARK, FLOWS, PUBLISHED_MARK

Ports: TypeAlias = Mapping[VirtualPort, tuple[tuple[str, int], ...]]


def port_steps(old: Ports, new: Ports) -> Iterator[str]:
    """Yield the commands that lead from `old` to `new`."""
    changed = changed_keys(old, new)
    for by in new_ways(changed, old, new):
        yield from chain(f"virtual_ports/{by}", _to_targets(by))
    yield from elements("delete", "virtual_ports", (_key(one) for one in changed if one in old))
    for protocol in PROTOCOLS:
        of_it = [one for one in changed if one.listener.protocol == protocol]
        gone = (_slot(one, slot) for one in of_it for slot, _ in enumerate(old.get(one, ())))
        yield from elements("delete", f"{protocol}_targets", gone)
        added = (
            f"{_slot(one, slot)} : {address} . {port}"
            for one in of_it
            for slot, (address, port) in enumerate(new.get(one, ()))
        )
        yield from elements("add", f"{protocol}_targets", added)
    leading = (f"{_key(o)} : goto virtual_ports/{way(new[o])}" for o in changed if o in new)
    yield from elements("add", "virtual_ports", leading)


def _to_targets(by: str) -> Iterator[str]:
    yield f"ip daddr @external ct mark set ct mark | {PUBLISHED_MARK}"
    yield f"ip daddr @external {FLOWS} ct mark set ct mark | {FLOW_MARK}"
    for protocol in PROTOCOLS:
        slot = f"ip daddr . {protocol} dport . {chosen(by)}"
        yield f"dnat ip to {slot} map @{protocol}_targets"


def _key(one: VirtualPort) -> str:
    return f"{one.address} . {one.listener.protocol} . {one.listener.port}"


def _slot(one: VirtualPort, slot: int) -> str:
    return f"{one.address} . {one.listener.port} . {slot}"
