"""Programs nftables and routes in the current network namespace, and repairs external changes.

All calls block and must be made from one thread.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import nullcontext
from typing import Final

import structlog

from swarmpy.dataplane.nftables import firewall, guards
from swarmpy.dataplane.nftables.conntrack import forget_strays, forget_unanswered
from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation
from swarmpy.dataplane.nftables.kept_table import KeptTable
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.routes import Routes, set_sysctl
from swarmpy.dataplane.nftables.rules import changes, removal, whole
from swarmpy.dataplane.nftables.skeleton import TABLE, Options, skeleton
from swarmpy.dataplane.nftables.tunnel_routes import Ways
from swarmpy.dataplane.nftables.wanted import Moved, Rules, moved
from swarmpy.errors import Unavailable

log = structlog.get_logger()

UNKNOWN: Final = -1


class Kernel:
    """Rules written by an earlier daemon remain until the first `write`."""

    def __init__(self, published_address: str = "", node: str = "") -> None:
        """`node` is this node's IPv4 address, to which other nodes tunnel client traffic.

        Raises Unavailable if libnftables is missing, and OSError if permission is denied.
        """
        self._nft = Libnftables()
        self._netfilter = Netlink(NETFILTER)
        self._routes = Routes()
        bridged = set_sysctl("bridge/bridge-nf-call-iptables", "1")
        set_sysctl("bridge/bridge-nf-call-ip6tables", "1")
        self._options = Options(published_address, bridged)
        set_sysctl("ipv4/ip_forward", "1")
        self._ways = Ways(node)
        self.keeps_clients = bool(node) and self._open_ways()
        self._true: Rules | None = None
        """None if the kernel's state is unknown, which forces a full rewrite."""
        self._bridges: set[str] = set()
        self._moved = Moved()
        """Entries changed since the last `settle`."""
        self._guards = KeptTable(guards.TABLE, lambda: nullcontext(self._netfilter), self._run)
        self._right_at = UNKNOWN
        """The ruleset generation at which the table was last known to be correct."""
        self._fingerprint: int | None = None
        """The table's fingerprint at that generation, or None if it has not been computed."""

    def _open_ways(self) -> bool:
        try:
            self._ways.open()
        except Unavailable as error:
            log.warning("client_addresses_not_preserved", error=str(error), fallback="SNAT")
            return False
        return True

    @property
    def is_known(self) -> bool:
        """Whether the last `write` succeeded, so that the kernel's state is known."""
        return self._true is not None

    def write(self, rules: Rules) -> None:
        """Apply the rules atomically. Open connections are not affected.

        Raises:
            Unavailable: the kernel rejected them, and its state is now unknown.
            OSError: the same, for the VIP routes.
        """
        self._guards.write(guards.guard_commands(rules.guards))
        before, self._true = self._true, None
        if self.keeps_clients and (before is None or before.nodes != rules.nodes):
            self._ways.lead_to(rules.nodes)
        if before is None:
            firewall.let_through()
            self._write_whole(rules)
        else:
            news = moved(before, rules)
            had = {vip.address for vip in news.virtual if vip in before.virtual}
            wanted = {vip.address for vip in news.virtual if vip in rules.virtual}
            self._routes.stop_answering(had - wanted)
            commands = changes(before, rules, news)
            if commands:
                self._run(commands)
            self._routes.answer(wanted - had)
            self._moved = self._moved.and_also(news)
        self._true = rules

    def settle(self) -> None:
        """Do the work that can follow shortly after `write`. Raises as `write`.

        Enables hairpin mode so that new tasks can reach themselves through a VIP, and deletes stale
        conntrack entries so that clients of removed endpoints move to another one.
        """
        rules = self._true
        if rules is None:
            return
        forget_unanswered(self._netfilter, rules, self._moved)
        if not forget_strays(self._netfilter, rules, self._moved):
            self._moved = Moved()
        new = self._routes.prepare_bridges({vip.subnet for vip in rules.virtual}) - self._bridges
        if new:
            names = ", ".join(f'"{name}"' for name in sorted(new))
            self._run(f"add element {TABLE} bridges {{ {names} }}\n")
            self._bridges |= new

    def keep(self) -> bool:
        """Restore anything that was removed externally, and return whether anything was missing.

        Raises as `write`.
        """
        rules = self._true
        if rules is None:
            return False
        firewall.let_through()  # each time: iptables-legacy changes no nftables generation
        mended = self._mend(rules)
        mended |= self._guards.mend()
        missing = _addresses(rules) - self._routes.answered()
        self._routes.answer(missing)
        if rules.nodes:
            self._ways.lead_to(rules.nodes)
        self.settle()
        return mended or bool(missing)

    def close(self) -> None:
        """Close the sockets. The rules stay, so traffic continues without the daemon."""
        self._routes.close()
        self._ways.close()
        self._netfilter.close()

    def remove(self) -> None:
        """Remove all of SwarmPy's tables, routes and rules. Raises as `write`."""
        self._true = None
        self._routes.stop_answering(self._routes.answered())
        self._ways.remove()
        self._nft.run(removal() + guards.REMOVAL)
        firewall.take_away()

    def _write_whole(self, rules: Rules) -> None:
        had, wanted = self._routes.answered(), _addresses(rules)
        self._routes.stop_answering(had - wanted)
        self._bridges = set()
        self._run(whole(rules, self._options), anew=True)
        self._routes.answer(wanted - had)

    def _generation(self) -> int:
        return generation(self._netfilter)

    def _run(self, commands: str, *, anew: bool = False) -> None:
        """Run commands, and record whether the table is now known to be correct."""
        before = self._generation()
        self._nft.run(commands)
        after = self._generation()
        alone = after == before + 1 and (anew or before == self._right_at)
        self._right_at = after if alone else UNKNOWN
        self._fingerprint = None

    def _mend(self, rules: Rules) -> bool:
        """If the ruleset has changed, compare the table's fingerprint and rewrite it if needed."""
        now = self._generation()
        if now == self._right_at and self._fingerprint is not None:
            return False
        found = fingerprint(self._netfilter, TABLE)
        if now == self._right_at or found == self._fingerprint:
            self._right_at, self._fingerprint = now, found
            return False
        somebody_changed_it = self._fingerprint is not None
        self._write_whole(rules)
        if somebody_changed_it:
            log.warning("rules_restored", table=TABLE)
        return somebody_changed_it


def _addresses(rules: Rules) -> set[str]:
    return {virtual.address for virtual in rules.virtual}


def check() -> None:
    """Check that the kernel accepts the rules, using a temporary table.

    Raises:
        Unavailable: the kernel or libnftables does not.
    """
    nft = Libnftables()
    trial = f"{TABLE}-trial"
    lines: Iterable[str] = (line.replace(TABLE, trial) for line in skeleton(Options()))
    nft.run("\n".join([*lines, f"delete table {trial}"]) + "\n")
