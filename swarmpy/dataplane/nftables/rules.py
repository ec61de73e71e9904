"""What is written into the kernel for a routing table, in nft's own language. Pure.

```
to a virtual address ─▶ networks: was it sent from its network? ─▶ virtual: how many tasks?
    ─▶ one of so many slots, at random ─▶ tasks: (address, slot) → the task's address
    or ─▶ virtual_ports: how many? ─▶ a slot ─▶ targets: (address, port, slot) → address and port
to a published port ─▶ published: how many? ─▶ a slot ─▶ hops: (port, slot) → address and port
    or, of one address ─▶ virtual_ports, as above
```

All of these are hash maps, so a packet costs the same however many services there are, and a
change touches a handful of elements however large the table is. Only the first packet of a
connection comes here: what is open goes on as it began.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from swarmpy.core.changes import changed_keys
from swarmpy.core.protocol import PROTOCOLS
from swarmpy.core.routing import Listener
from swarmpy.dataplane.nftables.commands import (
    chain,
    chosen,
    elements,
    new_ways,
    way,
)
from swarmpy.dataplane.nftables.node_marks import from_nodes, to_nodes
from swarmpy.dataplane.nftables.skeleton import (
    FLOW_MARK,
    FLOWS,
    PUBLISHED_MARK,
    TABLE,
    Options,
    skeleton,
)
from swarmpy.dataplane.nftables.virtual_ports import port_steps
from swarmpy.dataplane.nftables.wanted import Rules


def whole(rules: Rules, options: Options) -> str:
    """Return the commands that make our table this and nothing else, whatever it was before."""
    lines = [f"add table {TABLE}", f"delete table {TABLE}", *skeleton(options)]
    lines += _steps(Rules(), rules)
    return "\n".join(lines) + "\n"


def changes(old: Rules, new: Rules) -> str:
    """Return the commands that lead from `old` to `new` in one step; "" when nothing changes."""
    lines = list(_steps(old, new))
    return "\n".join(lines) + "\n" if lines else ""


def removal() -> str:
    """Return the commands after which nothing of ours is there."""
    return f"add table {TABLE}\ndelete table {TABLE}\n"


def _steps(old: Rules, new: Rules) -> Iterator[str]:
    yield from _own(old.own, new.own)
    yield from elements("delete", "in_our_name", map(_key, sorted(old.snat - new.snat)))
    yield from elements("add", "in_our_name", map(_key, sorted(new.snat - old.snat)))
    yield from from_nodes(old.nodes, new.nodes)
    yield from to_nodes(old.answering, new.answering)
    yield from elements("delete", "external", sorted(old.external - new.external))
    yield from elements("add", "external", sorted(new.external - old.external))
    yield from _virtual_addresses(old, new)
    yield from port_steps(old.ports, new.ports)
    yield from _published(old, new)


def _own(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    gone, added = sorted(set(old) - set(new)), sorted(set(new) - set(old))
    yield from elements("delete", "own", gone)
    yield from elements("delete", "hairpin", (f"{one} . {one}" for one in gone))
    yield from elements("add", "own", added)
    yield from elements("add", "hairpin", (f"{one} . {one}" for one in added))


def _subnets(rules: Rules) -> set[str]:
    return {virtual.subnet for virtual in rules.virtual}


def _networks(old: set[str], new: set[str]) -> Iterator[str]:
    """Only who is on a network reaches its virtual addresses.

    One rule for each network that the node is on: of these there are few, and an interval map
    cannot lead to a chain that is made in the same step.
    """
    if old != new:
        yield from chain(
            "networks",
            (
                f"ip saddr {one} ip daddr {one} ip daddr {looked_up}"
                for one in sorted(new)
                for looked_up in ("vmap @virtual", ". meta l4proto . th dport vmap @virtual_ports")
            ),
        )


def _virtual_addresses(old: Rules, new: Rules) -> Iterator[str]:
    changed = changed_keys(old.virtual, new.virtual)
    gone = [one.address for one in changed if one not in new.virtual]
    added = [one.address for one in changed if one not in old.virtual]
    if gone or added:
        yield from _networks(_subnets(old), _subnets(new))
    for by in new_ways(changed, old.virtual, new.virtual):
        yield from chain(f"virtual/{by}", [f"dnat to ip daddr . {chosen(by)} map @tasks"])
    yield from elements("delete", "virtual", (v.address for v in changed if old.virtual.get(v)))
    yield from elements(
        "delete",
        "tasks",
        (f"{v.address} . {slot}" for v in changed for slot, _ in enumerate(old.virtual.get(v, ()))),
    )
    yield from elements("delete", "virtual_addresses", gone)
    yield from elements("add", "virtual_addresses", added)
    yield from elements(
        "add",
        "tasks",
        (
            f"{v.address} . {slot} : {task}"
            for v in changed
            for slot, task in enumerate(new.virtual.get(v, ()))
        ),
    )
    yield from elements(
        "add",
        "virtual",
        (
            f"{v.address} : goto virtual/{way(tasks)}"
            for v in changed
            if (tasks := new.virtual.get(v))
        ),
    )


def _published(old: Rules, new: Rules) -> Iterator[str]:
    changed = changed_keys(old.published, new.published)
    for by in new_ways(changed, old.published, new.published):
        yield from chain(f"published/{by}", _to_hops(by))
    yield from elements(
        "delete", "published", (_key(one) for one in changed if one in old.published)
    )
    for protocol in PROTOCOLS:
        of_it = [one for one in changed if one.protocol == protocol]
        slots = (
            f"{one.port} . {slot}"
            for one in of_it
            for slot, _ in enumerate(old.published.get(one, ()))
        )
        yield from elements("delete", f"{protocol}_hops", slots)
        hops = (
            f"{one.port} . {slot} : {hop.address} . {hop.port}"
            for one in of_it
            for slot, hop in enumerate(new.published.get(one, ()))
        )
        yield from elements("add", f"{protocol}_hops", hops)
    yield from elements(
        "add",
        "published",
        (
            f"{_key(one)} : goto published/{way(new.published[one])}"
            for one in changed
            if one in new.published
        ),
    )


def _to_hops(by: str) -> Iterator[str]:
    yield f"ct mark set ct mark | {PUBLISHED_MARK}"
    yield f"{FLOWS} ct mark set ct mark | {FLOW_MARK}"
    for protocol in PROTOCOLS:
        slot = f"{protocol} dport . {chosen(by)}"
        yield f"dnat ip to {slot} map @{protocol}_hops"


def _key(listener: Listener) -> str:
    return f"{listener.protocol} . {listener.port}"
