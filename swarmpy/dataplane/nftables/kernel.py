"""Programs nftables and routes in the current network namespace, and repairs external changes.

All calls but `needs_repair` block and must be made from one thread. No two calls may overlap.
"""

from collections.abc import Iterable
from contextlib import nullcontext
from typing import Final

import structlog

from swarmpy.dataplane.host import bridge_filter, sysctls
from swarmpy.dataplane.host.changes import KernelChanges
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables import firewall, policies
from swarmpy.dataplane.nftables.conntrack import delete_stale_flows, delete_unreplied_flows
from swarmpy.dataplane.nftables.desired import ChangedEntries, Rules, changed_entries
from swarmpy.dataplane.nftables.fingerprint import fingerprint, generation
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.dataplane.nftables.managed_table import ManagedTable
from swarmpy.dataplane.nftables.routes import VipRoutes
from swarmpy.dataplane.nftables.rules import changes, full_ruleset, removal
from swarmpy.dataplane.nftables.skeleton import TABLE, Options, skeleton
from swarmpy.dataplane.nftables.syn_queue import remove_queue_rules
from swarmpy.dataplane.nftables.tunnel_routes import TunnelRoutes
from swarmpy.errors import Unavailable

log = structlog.get_logger()

UNKNOWN: Final = -1


class NftablesKernel:
    """Rules written by an earlier daemon remain until the first `write`."""

    def __init__(self, published_address: str = "", node: str = "", private: str = "") -> None:
        """`node` is this node's IPv4 address, to which other nodes tunnel client traffic.
        `private` is the host's own address if the node is behind NAT.

        Raises Unavailable if libnftables is missing, and OSError if permission is denied.
        """
        self._nft = Libnftables()
        self._netfilter = Netlink(NETFILTER)
        self._kernel_changes = KernelChanges()
        self._routes = VipRoutes()
        sysctls.restore(sysctls.FORWARDING)
        self._options = Options(published_address, bridge_filter.is_loaded())
        self._accept_rule = firewall.RepeatedCheck(firewall.ensure_accept_rule, self._netfilter)
        self._tunnel = TunnelRoutes(node, bind_address=private)
        self.keeps_clients = bool(node) and self._open_tunnel()
        self._applied: Rules | None = None
        """None if the kernel's state is unknown, which forces a full rewrite."""
        self._bridges: set[str] = set()
        self._changed = ChangedEntries()
        """Entries changed since the last `settle`."""
        self._policies = ManagedTable(
            policies.TABLE, lambda: nullcontext(self._netfilter), self._run
        )
        self._verified_generation = UNKNOWN
        """The ruleset generation at which the table was last known to be correct."""
        self._fingerprint: int | None = None
        """The table's fingerprint at that generation, or None if it has not been computed."""

    def _open_tunnel(self) -> bool:
        try:
            self._tunnel.open()
        except Unavailable as error:
            log.warning("client_addresses_not_preserved", error=str(error), fallback="SNAT")
            return False
        return True

    @property
    def is_known(self) -> bool:
        """Whether the last `write` succeeded, so that the kernel's state is known."""
        return self._applied is not None

    def write(self, rules: Rules) -> None:
        """Apply the rules atomically. Open connections are not affected.

        Raises:
            Unavailable: the kernel rejected them, and its state is now unknown.
            OSError: the same, for the VIP routes.
        """
        if rules.guards or self._applied is None:
            bridge_filter.filter_bridges()
        self._policies.write(policies.policy_commands(rules.guards))
        before, self._applied = self._applied, None
        if self.keeps_clients and (before is None or before.nodes != rules.nodes):
            self._tunnel.set_nodes(rules.nodes)
        if before is None:
            firewall.ensure_accept_rule()
            self._rewrite(rules)
        else:
            changed = changed_entries(before, rules)
            previous = {vip.address for vip in changed.virtual if vip in before.virtual}
            desired = {vip.address for vip in changed.virtual if vip in rules.virtual}
            self._routes.delete(previous - desired)
            commands = changes(before, rules, changed)
            if commands:
                self._run(commands)
            self._routes.add(desired - previous)
            self._changed = self._changed.union(changed)
        self._applied = rules

    def settle(self) -> None:
        """Do the work that can follow shortly after `write`. Raises as `write`.

        Enables hairpin mode so that new tasks can reach themselves through a VIP, and deletes stale
        conntrack entries so that clients of removed endpoints move to another one.
        """
        rules = self._applied
        if rules is None:
            return
        delete_unreplied_flows(self._netfilter, rules, self._changed)
        if not delete_stale_flows(self._netfilter, rules, self._changed):
            self._changed = ChangedEntries()
        new = self._routes.prepare_bridges({vip.subnet for vip in rules.virtual}) - self._bridges
        if new:
            names = ", ".join(f'"{name}"' for name in sorted(new))
            self._run(f"add element {TABLE} bridges {{ {names} }}\n")
            self._bridges |= new

    def needs_repair(self, now_s: float) -> bool:
        """Return whether `repair` may have work. If so, the caller repeats it until it succeeds."""
        has_changed = self._kernel_changes.take(now_s)
        is_verified = self._accept_rule.is_verified and self._fingerprint is not None
        has_stale_flows = self._changed != ChangedEntries()
        return has_changed or has_stale_flows or not is_verified

    def repair(self) -> bool:
        """Restore anything that was removed externally, and return whether anything was missing.

        Raises as `write`.
        """
        rules = self._applied
        if rules is None:
            return False
        self._accept_rule.run()
        repaired = sysctls.restore(sysctls.FORWARDING)
        if rules.guards:
            bridge_filter.filter_bridges()
        if self._options.bridged != bridge_filter.is_loaded():
            self._options = Options(self._options.published_address, not self._options.bridged)
            self._rewrite(rules)
        repaired |= self._repair_table(rules)
        repaired |= self._policies.repair()
        missing = _addresses(rules) - self._routes.installed()
        self._routes.add(missing)
        if rules.nodes:
            self._tunnel.set_nodes(rules.nodes)
        elif self.keeps_clients:
            self._tunnel.restore_sysctls()
        self.settle()
        return repaired or bool(missing)

    def close(self) -> None:
        """Close the sockets. The rules stay, so traffic continues without the daemon."""
        self._routes.close()
        self._tunnel.close()
        self._kernel_changes.close()
        self._netfilter.close()

    def remove(self) -> None:
        """Remove all of SwarmPy's tables, routes and rules. Raises as `write`."""
        self._applied = None
        self._routes.delete(self._routes.installed())
        self._tunnel.remove()
        self._nft.run(removal() + policies.REMOVAL)
        firewall.remove_accept_rule()
        remove_queue_rules()

    def _rewrite(self, rules: Rules) -> None:
        previous, desired = self._routes.installed(), _addresses(rules)
        self._routes.delete(previous - desired)
        self._bridges = set()
        self._run(full_ruleset(rules, self._options), is_rewrite=True)
        self._routes.add(desired - previous)

    def _generation(self) -> int:
        return generation(self._netfilter)

    def _run(self, commands: str, *, is_rewrite: bool = False) -> None:
        """Run commands, and record whether the table is now known to be correct."""
        before = self._generation()
        self._nft.run(commands)
        after = self._generation()
        is_only_writer = after == before + 1 and (is_rewrite or before == self._verified_generation)
        self._verified_generation = after if is_only_writer else UNKNOWN
        self._fingerprint = None

    def _repair_table(self, rules: Rules) -> bool:
        """If the ruleset has changed, compare the table's fingerprint and rewrite it if needed."""
        current = self._generation()
        if current == self._verified_generation and self._fingerprint is not None:
            return False
        found = fingerprint(self._netfilter, TABLE)
        if current == self._verified_generation or found == self._fingerprint:
            self._verified_generation, self._fingerprint = current, found
            return False
        was_modified = self._fingerprint is not None
        if rules.held and found and not was_modified:
            return False  # it is probably intact, and a rewrite would drop the queued SYNs
        self._rewrite(rules)
        if was_modified:
            log.warning("rules_restored", table=TABLE)
        return was_modified


def _addresses(rules: Rules) -> set[str]:
    return {virtual.address for virtual in rules.virtual}


def check_nftables() -> None:
    """Check that the kernel accepts the rules, using a temporary table.

    Raises:
        Unavailable: the kernel or libnftables does not.
    """
    nft = Libnftables()
    test_table = f"{TABLE}-trial"
    lines: Iterable[str] = (line.replace(TABLE, test_table) for line in skeleton(Options()))
    nft.run("\n".join([*lines, f"delete table {test_table}"]) + "\n")
