"""Isolates networks from each other, and internal networks from everything else.

It does not rely on the engine's rules.

```
forwarded ─▶ within one bridge? accept ─▶ to a published port? accept
          ─▶ between two networks' bridges, or to or from an internal one? drop
```

Frames within a bridge also pass through here (`br_netfilter`), and match the first rule.
"""

import contextlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import structlog

from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.managed_table import ManagedTable
from swarmpy.dataplane.nftables.skeleton import PUBLISHED_MARK
from swarmpy.dataplane.overlay.diff import INTERNAL_GROUP
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.errors import Unavailable

log = structlog.get_logger()

EXCEPTIONS: Final[Mapping[str, Sequence[str]]] = {
    "ip": (f"ct mark & {PUBLISHED_MARK} == {PUBLISHED_MARK} accept",),
    "ip6": (),
}
"""By family. Each family has its own table, because an `inet` table would enable conntrack for
IPv6. That costs time on every packet, and no IPv6 connection is ever marked.
"""


def table_of(family: str) -> str:
    return f"{family} swarmpy-networks"


def isolation_commands(family: str, bridges: Collection[str]) -> str:
    """Return the commands that isolate these bridges, or delete the table if none. Pure."""
    table = table_of(family)
    lines = [f"add table {table}", f"delete table {table}"]
    if bridges:
        lines += [
            f"add table {table}",
            f"add chain {table} forward {{ type filter hook forward priority -3; }}",
            *(f"add rule {table} forward {rule}" for rule in _rules(family, bridges)),
        ]
    return "".join(f"{line}\n" for line in lines)


def _rules(family: str, bridges: Collection[str]) -> Iterator[str]:
    all_bridges, same_bridge = _set(bridges), _set(f"{bridge} . {bridge}" for bridge in bridges)
    yield f"iifname . oifname {same_bridge} accept"
    yield from EXCEPTIONS[family]
    yield f"iifname {all_bridges} oifname {all_bridges} drop"
    yield f"iifgroup {INTERNAL_GROUP} drop"
    yield f"oifgroup {INTERNAL_GROUP} drop"


def _set(elements: Iterable[str]) -> str:
    return f"{{ {', '.join(elements)} }}"


class Isolation:
    """Maintains the isolation tables. Calls block; only one thread may use it at a time."""

    def __init__(self, netns: str | None = None) -> None:
        self._netns = netns
        self._tables: Mapping[str, ManagedTable] = {}
        self._last_error = ""

    def apply(self, bridges: Collection[str], *, repair: bool) -> None:
        """Isolate exactly these bridges. With `repair`, also undo external changes.

        A failure is logged once, and only the engine's rules apply then.
        """
        reason = ""
        try:
            self._tables = self._tables or self._open()
            for family, table in self._tables.items():
                table.write(isolation_commands(family, bridges))
                if repair:
                    table.repair()
        except (Unavailable, OSError) as error:
            reason = str(error)
        if bridges and reason != self._last_error:
            self._last_error = reason
            if reason:
                log.warning("networks_not_isolated", why=reason, instead="the engine's own rules")

    def _open(self) -> Mapping[str, ManagedTable]:
        with inside(self._netns):
            nft = Libnftables()
        return {
            family: ManagedTable(table_of(family), self._netfilter, nft.run)
            for family in EXCEPTIONS
        }

    def _netfilter(self) -> contextlib.closing[Netlink]:
        with inside(self._netns):
            return contextlib.closing(Netlink(NETFILTER))


def isolation_error(netns: str | None = None) -> str:
    """Return why the kernel rejects the isolation rules, or "" if it accepts them. Blocks."""
    try:
        with inside(netns):
            nft = Libnftables()
        for family in EXCEPTIONS:
            table = table_of(family)
            commands = f"{isolation_commands(family, ['trial'])}delete table {table}\n"
            nft.run(
                commands.replace(table, f"{table}-trial")
            )  # one transaction, so it never exists
    except (Unavailable, OSError) as error:
        return str(error)
    return ""
