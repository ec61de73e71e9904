"""Network isolation by SwarmPy's rules alone: the test host has no other rules."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import repeat

import pytest
from structlog.testing import capture_logs

from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.dataplane.nftables import libnftables
from swarmpy.dataplane.nftables.skeleton import PUBLISHED_MARK
from swarmpy.dataplane.overlay.isolation import isolation_error
from swarmpy.dataplane.overlay.vxlan import RESYNC_S
from tests.dataplane.namespaces import NetnsHost
from tests.manager.manual_clock import ManualClock
from tests.support.conformance.overlay import network
from tests.support.netns_host import host_namespace, vxlan_overlay

pytestmark = [pytest.mark.hosts, pytest.mark.slow]

FAMILIES = ("10.128.{}.{}", "fd00:{}::{}")
CONTAINERS = {"web": (0, 1), "web2": (0, 2), "db": (1, 1), "vault": (2, 1), "vault2": (2, 2)}
"""Network and number of each container; the third network is internal."""
LAN = ("192.0.2.9", "2001:db8::9")
SETTINGS = (
    "ipv4/ip_forward",
    "ipv6/conf/all/forwarding",
    "bridge/bridge-nf-call-iptables",  # frames within a bridge also pass the rules
    "bridge/bridge-nf-call-ip6tables",
)


def networks() -> list[OverlayNetwork]:
    return [
        replace(network(index, {}), ipv6_subnet=f"fd00:{index}::/64", is_internal=index == 2)
        for index in range(3)
    ]


class Stage:
    """A node with three networks and containers on them, and its neighbour on the LAN."""

    def __init__(self, node: str) -> None:
        self.node = NetnsHost.existing(node)
        self.clock = ManualClock()
        self.overlay = vxlan_overlay(node, self.clock)
        self.install(*networks())
        for setting in SETTINGS:
            self.node.run("sh", "-c", f"echo 1 >/proc/sys/net/{setting}")
        self.node.ip("addr", "add", "2001:db8::1/64", "dev", "eth0", "nodad")
        self.others = {name: NetnsHost(name) for name in (*CONTAINERS, "lan")}
        for name, (network_number, number) in CONTAINERS.items():
            ends = [template.format(network_number, number) for template in FAMILIES]
            gateways = (f"10.128.{network_number}.254", f"fd00:{network_number}::fe")
            self._plug(name, f"swb{5000 + network_number}", ends, gateways)
        self._plug("lan", "eth0", LAN, ("192.0.2.1", "2001:db8::1"))

    def _plug(
        self, name: str, bridge: str, ends: list[str] | tuple[str, str], gateways: tuple[str, str]
    ) -> None:
        host = self.others[name]
        host.plug(self.node, bridge, name, f"{ends[0]}/24")
        host.ip("addr", "add", f"{ends[1]}/64", "dev", "eth0", "nodad")
        for gateway in gateways:
            host.ip("route", "add", "default", "via", gateway)

    def install(self, *desired: OverlayNetwork) -> None:
        asyncio.run(self.clock.jump(RESYNC_S))
        asyncio.run(self.overlay.install(desired))

    def reached_by(self, name: str, family: int) -> set[str]:
        """Return the hosts that reply to a ping from `name` within a second."""
        known = {
            container: FAMILIES[family].format(*at)
            for container, at in CONTAINERS.items()
            if container != name
        }
        if name != "lan":
            known["lan"] = LAN[family]
        pings = [
            f"{{ busybox ping -c 1 -W 1 {to} >/dev/null && echo {target}; }} &"
            for target, to in known.items()
        ]
        return set(self.others[name].run("sh", "-c", " ".join([*pings, "wait"])).split())

    def reached(self, family: int) -> dict[str, set[str]]:
        """Return `reached_by` for every host."""
        with ThreadPoolExecutor() as pool:
            found = pool.map(self.reached_by, self.others, repeat(family))
            return dict(zip(self.others, found, strict=True))

    def tables(self) -> str:
        return self.node.run("nft", "list", "ruleset")


@pytest.fixture(scope="module")
def stage() -> Iterator[Stage]:
    with host_namespace() as node:
        result = Stage(node)
        yield result
        for host in result.others.values():
            host.remove()


@pytest.mark.parametrize("family", [0, 1], ids=["ipv4", "ipv6"])
def test_networks_are_isolated_and_internal_ones_reach_nothing_else(
    stage: Stage, family: int
) -> None:
    stage.node.run("nft", "flush", "ruleset")
    while any(len(found) < len(CONTAINERS) for found in stage.reached(family).values()):
        """Wait until all hosts reach each other, which takes about a second."""
    stage.install(*networks())
    assert stage.reached(family) == {
        "web": {"web2", "lan"},
        "web2": {"web", "lan"},
        "db": {"lan"},
        "vault": {"vault2"},
        "vault2": {"vault"},
        "lan": {"web", "web2", "db"},
    }


def test_published_port_traffic_may_cross_networks(stage: Stage) -> None:
    chain = "type filter hook prerouting priority 0"
    rule = f"ct mark set {PUBLISHED_MARK}"
    stage.node.run("nft", f"table ip marks {{ chain first {{ {chain}; {rule}; }}; }}")
    assert stage.reached_by("web", 0) == {"web2", "db", "vault", "vault2", "lan"}
    stage.node.run("nft", "delete table ip marks")


def test_a_restarted_daemon_keeps_isolating_existing_networks(stage: Stage) -> None:
    before = stage.tables()
    restarted = vxlan_overlay(stage.node.name, stage.clock)
    asyncio.run(restarted.install(networks()[:1], keep_others=True))
    assert stage.tables() == before


def test_externally_removed_rules_are_restored_and_cleanup_leaves_nothing(stage: Stage) -> None:
    before = stage.tables()
    for command in ("flush ruleset", "flush chain ip6 swarmpy-networks forward"):
        stage.node.run("nft", *command.split())
        stage.node.ip("link", "set", "swb5002", "group", "0")
        assert stage.reached_by("vault", 1) == {"web", "web2", "db", "vault2", "lan"}
        stage.install(*networks())
        assert stage.tables() == before
        assert stage.reached_by("vault", 1) == {"vault2"}
    stage.install(*networks()[:2])
    assert "swb5002" not in stage.tables()
    stage.install()
    assert "swarmpy" not in stage.tables()


def test_without_nftables_networks_work_and_one_warning_is_logged(
    machine: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert isolation_error(machine) == ""
    monkeypatch.setattr(libnftables, "LIBRARY", "libnone.so")
    overlay = vxlan_overlay(machine, ManualClock())
    with capture_logs() as logs:
        for _ in range(2):
            assert asyncio.run(overlay.install([network()]))["net0"] != ""
    warnings = [entry for entry in logs if entry["event"] == "networks_not_isolated"]
    assert [entry["why"] for entry in warnings] == [isolation_error(machine)]
    assert "libnone.so is missing" in isolation_error(machine)
