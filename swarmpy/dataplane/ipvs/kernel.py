"""Programs IPVS services in the current network namespace. All calls block.

SwarmPy's services are identified by a flag that their schedulers do not use.
"""

import contextlib
import errno
import socket
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address
from typing import Any, Final

from pyroute2 import IPVS, IPVSDest, IPVSService
from pyroute2.netlink.exceptions import NetlinkError

from swarmpy.core.model.protocol import NUMBERS, PROTOCOL_BY_NUMBER
from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.host import bridge_filter, sysctls
from swarmpy.dataplane.ipvs.chains import CHAIN, ENTRIES, chains, mark_of
from swarmpy.dataplane.ipvs.services import (
    ROUND_ROBIN,
    Service,
    ServiceKey,
    Services,
    Step,
    desired_services,
    steps,
)
from swarmpy.dataplane.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables import firewall
from swarmpy.dataplane.nftables.conntrack import ANY_MARK, delete_stale_flows
from swarmpy.dataplane.nftables.desired import ChangedEntries, Rules, changed_entries
from swarmpy.dataplane.nftables.routes import VipRoutes
from swarmpy.dataplane.nftables.syn_queue import remove_queue_rules
from swarmpy.dataplane.rtnetlink import Rtnetlink
from swarmpy.errors import Unavailable

OWNER_FLAG: Final = 0x20
"""IP_VS_SVC_F_SCHED3 of linux/ip_vs.h."""
MASQUERADING: Final = 0
"""IP_VS_CONN_F_MASQ: both directions pass through this host."""
BALANCED: Final = ("POSTROUTING", "-m", "ipvs", "--ipvs")
"""Matches every packet that IPVS sends to a task."""
FIREWALL: Final = (
    # Replies must return through this host. `chains` has the exemptions.
    ("nat", *BALANCED, "-j", "MASQUERADE"),
    # The mark lets the packets pass the FORWARD chain: see `firewall`.
    ("mangle", *BALANCED, "-j", "CONNMARK", "--set-xmark", firewall.MARKED),
)


class IpvsKernel:
    """Services programmed by an earlier daemon remain until the first `write`."""

    keeps_clients = False

    def __init__(self, published_address: str = "", scheduler: str = ROUND_ROBIN) -> None:
        """Raises Unavailable if the kernel has no IPVS."""
        with _translate_errors():
            self._ipvs = IPVS()
        self._iproute = Rtnetlink()
        self._routes = VipRoutes()
        self._netfilter = Netlink(NETFILTER)
        self._published_address = published_address
        self._scheduler = scheduler
        self._applied: Rules | None = None
        self._changed = ChangedEntries()
        self._firewall_check = firewall.RepeatedCheck(self._repair_firewall, self._netfilter)
        self._verified_listing: str | None = None
        """The host's iptables rules when a repair last changed nothing."""
        sysctls.restore(sysctls.IPVS)

    @property
    def is_known(self) -> bool:
        return self._applied is not None

    def write(self, rules: Rules) -> None:
        """Apply the rules, except for network policies. Raises Unavailable or OSError."""
        before, self._applied = self._applied, None
        self._verified_listing = None
        if before is None:
            _prepare_bridges()
            _open_firewall()
        if before is not None and before.held - rules.held:
            # The waiting clients repeat their SYNs, which must not pass before the service exists.
            self._apply(replace(rules, held=before.held | rules.held))
            self._write_chains(rules)
        else:
            self._apply(rules)
        self._changed = self._changed.union(changed_entries(before or Rules(), rules))
        self._applied = rules

    def settle(self) -> None:
        """Delete the flows to removed endpoints, and prepare the bridges. Raises as `write`."""
        if self._applied is None:
            return
        if not delete_stale_flows(self._netfilter, self._applied, self._changed, ANY_MARK):
            self._changed = ChangedEntries()
        _prepare_bridges()

    def needs_repair(self, now_s: float) -> bool:
        """The kernel announces neither changes of IPVS nor that a destination has drained."""
        return True

    def repair(self) -> bool:
        """Restore missing services and delete drained destinations. Raises as `write`."""
        if self._applied is None:
            return False
        self._firewall_check.run()
        sysctls.restore(sysctls.IPVS)
        self.settle()
        return self._write_services(self._applied)

    def remove(self) -> None:
        """Remove all of SwarmPy's services, routes and rules. Raises as `write`."""
        self._applied = None
        for key in self._list_services():
            self._execute(Step("del", key))
        self._routes.delete(self._routes.installed())
        for rule in FIREWALL:
            firewall.delete(*rule)
        for table, chain in ENTRIES:
            firewall.delete(table, chain, "-j", CHAIN)
            firewall.remove_chain(table, CHAIN)
        firewall.remove_accept_rule()
        remove_queue_rules()

    def close(self) -> None:
        self._ipvs.close()
        self._iproute.close()
        self._routes.close()
        self._netfilter.close()

    def _repair_firewall(self) -> bool:
        """Return whether the iptables rules are known to be correct. If not, write them again."""
        assert self._applied is not None
        listing = _list_firewall()
        if listing == self._verified_listing:
            return True
        _open_firewall()
        self._write_chains(self._applied)
        _add_jumps()
        self._verified_listing = listing if listing == _list_firewall() else None
        return False

    def _write_chains(self, rules: Rules) -> None:
        user_chain = firewall.USER_CHAIN if firewall.has_user_chain() else ""
        firewall.restore(chains(rules, user_chain, self._published_address))

    def _apply(self, rules: Rules) -> None:
        self._write_chains(rules)
        _add_jumps()
        self._write_services(rules)

    def _write_services(self, rules: Rules) -> bool:
        """Apply the services and routes, and return whether anything had to be added."""
        routed, virtual = self._routes.installed(), {vip.address for vip in rules.virtual}
        services = desired_services(rules, self._addresses(), self._scheduler)
        todo = list(steps(self._list_services(), services))
        for step in todo:
            self._execute(step)
        self._routes.add(virtual - routed)
        self._routes.delete(routed - virtual)
        return any(step.verb == "add" for step in todo)

    def _addresses(self) -> set[str]:
        """Return the addresses for published ports. The mesh router serves 127.0.0.1 and IPv6."""
        if ":" in self._published_address:
            return set()
        if self._published_address:
            return {self._published_address}
        addresses = {own.address for own in self._iproute.addresses(socket.AF_INET)}
        return {address for address in addresses if not address.startswith("127.")}

    def _list_services(self) -> Services:
        """Return SwarmPy's services in the kernel."""
        services: dict[ServiceKey, Service] = {}
        with _translate_errors():
            for message in self._ipvs.service("dump"):
                attrs = message.get_attr("IPVS_CMD_ATTR_SERVICE")
                flags = attrs.get_attr("IPVS_SVC_ATTR_FLAGS")
                if not flags or not flags["flags"] & OWNER_FLAG:
                    continue
                key = _service_key(attrs)
                weights, active = {}, {}
                for entry in self._ipvs.dest("dump", service=_service(key)):
                    dest = entry.get_attr("IPVS_CMD_ATTR_DEST")
                    destination = (
                        str(dest.get_attr("IPVS_DEST_ATTR_ADDR")),
                        int(dest.get_attr("IPVS_DEST_ATTR_PORT")),
                    )
                    weights[destination] = int(dest.get_attr("IPVS_DEST_ATTR_WEIGHT"))
                    active[destination] = int(dest.get_attr("IPVS_DEST_ATTR_ACTIVE_CONNS"))
                scheduler = str(attrs.get_attr("IPVS_SVC_ATTR_SCHED_NAME"))
                services[key] = Service(scheduler, weights, active)
        return services

    def _execute(self, step: Step) -> None:
        with _translate_errors():
            if step.destination is None:
                self._ipvs.service(step.verb, service=_service(step.key, step.scheduler))
                return
            address, port = step.destination
            dest = IPVSDest(addr=address, port=port, weight=step.weight, fwd_method=MASQUERADING)
            self._ipvs.dest(step.verb, service=_service(step.key), dest=dest)


def check_ipvs() -> None:
    """Check that the kernel supports IPVS and the iptables `ipvs` match.

    Raises:
        Unavailable: it does not.
    """
    with _translate_errors():
        IPVS().close()
    test_rule = ("nat", *BALANCED, "-j", "RETURN")  # RETURN at the end of a chain has no effect
    firewall.add(*test_rule)
    firewall.delete(*test_rule)


def _prepare_bridges() -> None:
    bridge_filter.filter_bridges()
    bridge_filter.enable_hairpin()


def _open_firewall() -> None:
    for rule in FIREWALL:
        firewall.add(*rule)
    firewall.ensure_accept_rule()


def _add_jumps() -> None:
    for table, chain in ENTRIES:
        firewall.add(table, chain, "-j", CHAIN, first=True)


def _list_firewall() -> str:
    return "".join(map(firewall.list_rules, sorted({table for table, _ in ENTRIES})))


def _service(key: ServiceKey, scheduler: str = "") -> Any:
    options: dict[str, Any] = {"sched_name": scheduler} if scheduler else {}
    if key.listener is None:
        options |= {
            "af": socket.AF_INET,
            "netmask": "255.255.255.255",
            "fwmark": mark_of(key.address),
        }
    else:
        options |= {
            "addr": key.address,
            "port": key.listener.port,
            "protocol": NUMBERS[key.listener.protocol],
        }
    return IPVSService(flags={"flags": OWNER_FLAG, "mask": 0xFFFF_FFFF}, **options)


def _service_key(attrs: Any) -> ServiceKey:
    if mark := attrs.get_attr("IPVS_SVC_ATTR_FWMARK"):
        return ServiceKey(str(IPv4Address(int(mark))))
    protocol = PROTOCOL_BY_NUMBER[attrs.get_attr("IPVS_SVC_ATTR_PROTOCOL")]
    listener = Listener(protocol, int(attrs.get_attr("IPVS_SVC_ATTR_PORT")))
    return ServiceKey(str(attrs.get_attr("IPVS_SVC_ATTR_ADDR")), listener)


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        if error.code == errno.ENOENT:
            raise Unavailable(
                "this kernel does not support IPVS", remedy="on that host, run modprobe ip_vs"
            ) from error
        raise Unavailable(f"the kernel rejected an IPVS service: {error}") from error
