"""Makes rules true in this network namespace's kernel, and notices when somebody changes them.

Everything here blocks and belongs to one thread.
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
    """What an earlier daemon wrote stays until the first rules are written."""

    def __init__(self, published_address: str = "", node: str = "") -> None:
        """`node` is this node's IPv4 address, where others send what clients ask.

        Raises Unavailable without libnftables, OSError without the right to ask.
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
        """None: not known, so everything is written anew."""
        self._bridges: set[str] = set()
        self._moved = Moved()
        """Since `settle`."""
        self._guards = KeptTable(guards.TABLE, lambda: nullcontext(self._netfilter), self._run)
        self._right_at = UNKNOWN
        """Generation of the kernel's rules at which ours were certain to be as they should."""
        self._fingerprint: int | None = None
        """Of our table as it was then; None when nobody has looked."""

    def _open_ways(self) -> bool:
        try:
            self._ways.open()
        except Unavailable as error:
            log.warning("clients_not_kept", error=str(error), why="tasks see nodes in their place")
            return False
        return True

    @property
    def is_known(self) -> bool:
        """What was written last is true, as far as we know."""
        return self._true is not None

    def write(self, rules: Rules) -> None:
        """Make these rules true in one step; connections that are open go on.

        Raises:
            Unavailable: the kernel refused; what is there is not known.
            OSError: likewise, of the addresses to answer for.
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
            had = {one.address for one in news.virtual if one in before.virtual}
            wanted = {one.address for one in news.virtual if one in rules.virtual}
            self._routes.stop_answering(had - wanted)
            commands = changes(before, rules, news)
            if commands:
                self._run(commands)
            self._routes.answer(wanted - had)
            self._moved = self._moved.and_also(news)
        self._true = rules

    def settle(self) -> None:
        """Do what may come a moment after `write`. Raises as `write`.

        Tasks that have come are let reach themselves by virtual addresses, and clients that
        send datagrams to who has left, or wait for it, find another one.
        """
        rules = self._true
        if rules is None:
            return
        forget_unanswered(self._netfilter, rules, self._moved)
        if not forget_strays(self._netfilter, rules, self._moved):
            self._moved = Moved()
        new = self._routes.prepare_bridges({one.subnet for one in rules.virtual}) - self._bridges
        if new:
            names = ", ".join(f'"{name}"' for name in sorted(new))
            self._run(f"add element {TABLE} bridges {{ {names} }}\n")
            self._bridges |= new

    def keep(self) -> bool:
        """Put back what somebody took away; return whether anything was missing.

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
        """Leave everything as it is: traffic goes on without us."""
        self._routes.close()
        self._ways.close()
        self._netfilter.close()

    def remove(self) -> None:
        """Take all that is ours away. Raises as `write`."""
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
        """Write; note whether our table is certain to be as we want it."""
        before = self._generation()
        self._nft.run(commands)
        after = self._generation()
        alone = after == before + 1 and (anew or before == self._right_at)
        self._right_at = after if alone else UNKNOWN
        self._fingerprint = None

    def _mend(self, rules: Rules) -> bool:
        """Compare our table with what it was when it was right, if any rule anywhere changed."""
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
            log.warning("rules_put_back", table=TABLE)
        return somebody_changed_it


def _addresses(rules: Rules) -> set[str]:
    return {virtual.address for virtual in rules.virtual}


def check() -> None:
    """Try whether this kernel takes our rules, in a table that is gone again at once.

    Raises:
        Unavailable: it, or its library, does not.
    """
    nft = Libnftables()
    trial = f"{TABLE}-trial"
    lines: Iterable[str] = (line.replace(TABLE, trial) for line in skeleton(Options()))
    nft.run("\n".join([*lines, f"delete table {trial}"]) + "\n")
