"""Programs IPVS services in the current network namespace. All calls block.

SwarmPy's services are identified by a flag that their schedulers do not use.
"""

from __future__ import annotations

import contextlib
import errno
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import Any, Final

from pyroute2 import IPVS, IPRoute, IPVSDest, IPVSService
from pyroute2.netlink.exceptions import NetlinkError

from swarmpy.core.model.protocol import NUMBERS, OF_NUMBER
from swarmpy.core.network.routing import Listener
from swarmpy.dataplane.ipvs.chains import CHAIN, ENTRIES, chains, mark_of
from swarmpy.dataplane.ipvs.services import (
    IN_TURN,
    Front,
    Service,
    Services,
    Step,
    steps,
    wanted,
)
from swarmpy.dataplane.nftables import firewall
from swarmpy.dataplane.nftables.conntrack import ANY_MARK, forget_strays
from swarmpy.dataplane.nftables.netlink import NETFILTER, Netlink
from swarmpy.dataplane.nftables.routes import Routes, set_sysctl
from swarmpy.dataplane.nftables.wanted import Moved, Rules, moved
from swarmpy.errors import Unavailable

OURS: Final = 0x20
"""IP_VS_SVC_F_SCHED3 of linux/ip_vs.h."""
MASQUERADING: Final = 0
"""IP_VS_CONN_F_MASQ: both directions pass through this host."""
BALANCED: Final = ("POSTROUTING", "-m", "ipvs", "--ipvs")
"""Matches every packet that IPVS sends to a task."""
FIREWALL: Final = (
    # Replies must return through this host, wherever the task runs.
    ("nat", *BALANCED, "-j", "MASQUERADE"),
    # The mark lets the packets pass the FORWARD chain: see `firewall`.
    ("mangle", *BALANCED, "-j", "CONNMARK", "--set-xmark", firewall.MARKED),
)


class IpvsKernel:
    """Services programmed by an earlier daemon remain until the first `write`."""

    keeps_clients = False

    def __init__(self, published_address: str = "", scheduler: str = IN_TURN) -> None:
        """Raises Unavailable if the kernel has no IPVS."""
        with _refusals():
            self._ipvs = IPVS()
        self._addresses_of = IPRoute()
        self._routes = Routes()
        self._netfilter = Netlink(NETFILTER)
        self._published_address = published_address
        self._scheduler = scheduler
        self._true: Rules | None = None
        self._moved = Moved()
        set_sysctl("ipv4/vs/conntrack", "1")
        set_sysctl("ipv4/vs/expire_nodest_conn", "1")
        set_sysctl("ipv4/ip_forward", "1")

    @property
    def is_known(self) -> bool:
        return self._true is not None

    def write(self, rules: Rules) -> None:
        """Apply the rules, except for network policies. Raises Unavailable or OSError."""
        before, self._true = self._true, None
        if before is None:
            _pass_firewall()
        self._become(rules)
        self._moved = self._moved.and_also(moved(before or Rules(), rules))
        self._true = rules

    def settle(self) -> None:
        """Delete the conntrack entries of flows to removed endpoints. Raises as `write`."""
        if self._true is None:
            return
        if not forget_strays(self._netfilter, self._true, self._moved, ANY_MARK):
            self._moved = Moved()

    def keep(self) -> bool:
        """Restore missing services and delete drained destinations. Raises as `write`."""
        if self._true is None:
            return False
        _pass_firewall()
        self.settle()
        return self._become(self._true)

    def remove(self) -> None:
        """Remove all of SwarmPy's services, routes and rules. Raises as `write`."""
        self._true = None
        for front in self._found():
            self._do(Step("del", front))
        self._routes.stop_answering(self._routes.answered())
        for rule in FIREWALL:
            firewall.delete(*rule)
        for table, chain in ENTRIES:
            firewall.delete(table, chain, "-j", CHAIN)
            firewall.remove_chain(table, CHAIN)
        firewall.take_away()

    def close(self) -> None:
        self._ipvs.close()
        self._addresses_of.close()
        self._routes.close()
        self._netfilter.close()

    def _become(self, rules: Rules) -> bool:
        """Apply the rules, and return whether anything had to be added."""
        firewall.restore(chains(rules, firewall.USER_CHAIN if firewall.has_user_chain() else ""))
        for table, chain in ENTRIES:
            firewall.add(table, chain, "-j", CHAIN, first=True)
        answered, virtual = self._routes.answered(), {vip.address for vip in rules.virtual}
        services = wanted(rules, self._addresses(), self._scheduler)
        todo = list(steps(self._found(), services))
        for step in todo:
            self._do(step)
        self._routes.answer(virtual - answered)
        self._routes.stop_answering(answered - virtual)
        return any(step.verb == "add" for step in todo)

    def _addresses(self) -> set[str]:
        """Return the addresses for published ports. The mesh router serves 127.0.0.1."""
        if self._published_address:
            return {self._published_address}
        with _refusals():
            found = self._addresses_of.get_addr(family=socket.AF_INET)
            addresses = {str(address.get_attr("IFA_LOCAL")) for address in found}
        return {address for address in addresses if not address.startswith("127.")}

    def _found(self) -> Services:
        """Return SwarmPy's services in the kernel."""
        services: dict[Front, Service] = {}
        with _refusals():
            for message in self._ipvs.service("dump"):
                said = message.get_attr("IPVS_CMD_ATTR_SERVICE")
                flags = said.get_attr("IPVS_SVC_ATTR_FLAGS")
                if not flags or not flags["flags"] & OURS:
                    continue
                front = _front(said)
                weights, busy = {}, {}
                for entry in self._ipvs.dest("dump", service=_service(front)):
                    dest = entry.get_attr("IPVS_CMD_ATTR_DEST")
                    back = (
                        str(dest.get_attr("IPVS_DEST_ATTR_ADDR")),
                        int(dest.get_attr("IPVS_DEST_ATTR_PORT")),
                    )
                    weights[back] = int(dest.get_attr("IPVS_DEST_ATTR_WEIGHT"))
                    busy[back] = int(dest.get_attr("IPVS_DEST_ATTR_ACTIVE_CONNS"))
                scheduler = str(said.get_attr("IPVS_SVC_ATTR_SCHED_NAME"))
                services[front] = Service(scheduler, weights, busy)
        return services

    def _do(self, step: Step) -> None:
        with _refusals():
            if step.back is None:
                self._ipvs.service(step.verb, service=_service(step.front, step.scheduler))
                return
            address, port = step.back
            dest = IPVSDest(addr=address, port=port, weight=step.weight, fwd_method=MASQUERADING)
            self._ipvs.dest(step.verb, service=_service(step.front), dest=dest)


def check_ipvs() -> None:
    """Check that the kernel supports IPVS and the iptables `ipvs` match.

    Raises:
        Unavailable: it does not.
    """
    with _refusals():
        IPVS().close()
    trial = ("nat", *BALANCED, "-j", "RETURN")  # RETURN at the end of a chain has no effect
    firewall.add(*trial)
    firewall.delete(*trial)


def _pass_firewall() -> None:
    for rule in FIREWALL:
        firewall.add(*rule)
    firewall.let_through()


def _service(front: Front, scheduler: str = "") -> Any:
    more: dict[str, Any] = {"sched_name": scheduler} if scheduler else {}
    if front.listener is None:
        more |= {
            "af": socket.AF_INET,
            "netmask": "255.255.255.255",
            "fwmark": mark_of(front.address),
        }
    else:
        more |= {
            "addr": front.address,
            "port": front.listener.port,
            "protocol": NUMBERS[front.listener.protocol],
        }
    return IPVSService(flags={"flags": OURS, "mask": 0xFFFF_FFFF}, **more)


def _front(said: Any) -> Front:
    if mark := said.get_attr("IPVS_SVC_ATTR_FWMARK"):
        return Front(str(IPv4Address(int(mark))))
    protocol = OF_NUMBER[said.get_attr("IPVS_SVC_ATTR_PROTOCOL")]
    listener = Listener(protocol, int(said.get_attr("IPVS_SVC_ATTR_PORT")))
    return Front(str(said.get_attr("IPVS_SVC_ATTR_ADDR")), listener)


@contextlib.contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except NetlinkError as error:
        if error.code == errno.ENOENT:
            raise Unavailable(
                "this kernel does not support IPVS", remedy="modprobe ip_vs"
            ) from error
        raise Unavailable(f"the kernel rejected an IPVS service: {error}") from error
