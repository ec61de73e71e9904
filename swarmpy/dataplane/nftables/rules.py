"""Generates the nft commands for a routing table. Pure.

```
to a VIP ─▶ networks: is the source on its network? ─▶ virtual: how many tasks?
    ─▶ a random slot ─▶ tasks: (address, slot) → the task's address
    or ─▶ virtual_ports: how many? ─▶ a slot ─▶ targets: (address, port, slot) → address and port
to a published port ─▶ published: how many? ─▶ a slot ─▶ hops: (port, slot) → address and port
    or, on an external address ─▶ virtual_ports, as above
```

All of these are hash maps. The cost per packet does not depend on the number of services, and a
change touches only a few elements. Only the first packet of a connection passes these rules, so
open connections keep their endpoint.
"""

from collections.abc import Collection, Iterator

from swarmpy.core.network.routing import Listener, Vip, VirtualPort
from swarmpy.dataplane.nftables.balancing import PUBLISHED, VIRTUAL, VIRTUAL_PORTS
from swarmpy.dataplane.nftables.commands import chain, elements
from swarmpy.dataplane.nftables.desired import ChangedEntries, Rules, changed_entries
from swarmpy.dataplane.nftables.node_marks import from_nodes, to_nodes
from swarmpy.dataplane.nftables.skeleton import TABLE, Options, skeleton


def full_ruleset(rules: Rules, options: Options) -> str:
    """Return the commands that replace the entire table."""
    lines = [f"add table {TABLE}", f"delete table {TABLE}", *skeleton(options)]
    lines += _steps(Rules(), rules, changed_entries(Rules(), rules))
    return "\n".join(lines) + "\n"


def changes(old: Rules, new: Rules, changed: ChangedEntries) -> str:
    """Return the commands that turn `old` into `new` in one transaction; "" if they are equal."""
    lines = list(_steps(old, new, changed))
    return "\n".join(lines) + "\n" if lines else ""


def removal() -> str:
    """Return the commands that delete the table."""
    return f"add table {TABLE}\ndelete table {TABLE}\n"


def _steps(old: Rules, new: Rules, changed: ChangedEntries) -> Iterator[str]:
    yield from _own(old.own, new.own)
    yield from elements("delete", "in_our_name", map(PUBLISHED.key, sorted(old.snat - new.snat)))
    yield from elements("add", "in_our_name", map(PUBLISHED.key, sorted(new.snat - old.snat)))
    yield from from_nodes(old.nodes, new.nodes)
    yield from to_nodes(old.reachable, new.reachable)
    yield from elements("delete", "external", sorted(old.external - new.external))
    yield from elements("add", "external", sorted(new.external - old.external))
    for verb, keys in (("delete", old.held - new.held), ("add", new.held - old.held)):
        for name, element in sorted(map(_held_element, keys)):
            yield from elements(verb, name, [element])
    yield from _virtual_addresses(old, new, changed.virtual)
    yield from VIRTUAL.steps(old.virtual, new.virtual, changed.virtual)
    yield from VIRTUAL_PORTS.steps(old.ports, new.ports, changed.ports)
    yield from PUBLISHED.steps(old.published, new.published, changed.listeners)


def _held_element(key: Listener | Vip | VirtualPort) -> tuple[str, str]:
    """Return the name of the set for a held entry, and its element."""
    if isinstance(key, Listener):
        return "held_ports", str(key.port)
    if isinstance(key, Vip):
        return "held_addresses", key.address
    return "held_targets", f"{key.address} . {key.listener.port}"


def _own(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    removed, added = sorted(set(old) - set(new)), sorted(set(new) - set(old))
    yield from elements("delete", "own", removed)
    yield from elements("delete", "hairpin", (f"{address} . {address}" for address in removed))
    yield from elements("add", "own", added)
    yield from elements("add", "hairpin", (f"{address} . {address}" for address in added))


def _subnets(rules: Rules) -> set[str]:
    return {virtual.subnet for virtual in rules.virtual}


def _networks(old: set[str], new: set[str]) -> Iterator[str]:
    """Yield the chain that restricts each network's VIPs to clients on that network.

    It has separate rules for each of the node's networks. There are few of them, and an interval
    map cannot refer to a chain that is created in the same transaction.
    """
    if old != new:
        yield from chain(
            "networks",
            (
                f"ip saddr {subnet} ip daddr {subnet} ip daddr {lookup}"
                for subnet in sorted(new)
                for lookup in ("vmap @virtual", ". meta l4proto . th dport vmap @virtual_ports")
            ),
        )


def _virtual_addresses(old: Rules, new: Rules, changed: Collection[Vip]) -> Iterator[str]:
    removed = [vip.address for vip in changed if vip not in new.virtual]
    added = [vip.address for vip in changed if vip not in old.virtual]
    if removed or added:
        yield from _networks(_subnets(old), _subnets(new))
    yield from elements("delete", "virtual_addresses", removed)
    yield from elements("add", "virtual_addresses", added)
