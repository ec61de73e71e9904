"""The order of routing rules, and the detection of the engine's lost NAT rules."""

from contextlib import closing

import pytest

from swarmpy.dataplane.host import path_routes
from swarmpy.dataplane.host.engine_nat import engine_writes_rules, has_engine_rules
from swarmpy.dataplane.nftables.tunnel_routes import TunnelRoutes
from tests.dataplane import test_rtnetlink

host = test_rtnetlink.host
PEER = "192.0.2.2"
WG_QUICK = ("not fwmark 51820 table 51820", "table main suppress_prefixlength 0")
RELEASE_0_3 = (
    "pref 8302 nop",
    "pref 8300 not fwmark 0x800000/0x800000 goto 8302",
    "pref 8301 fwmark 0x800202/0x8fffff table 0x800202",
    "pref 8310 not fwmark 0x10000000 table 0x53500",
)


def install(host, *others):
    """Add other rules, then ours. Return the priorities of ours, and the other rules."""
    for rule in others:
        host.ip("rule", "add", *rule.split())
    with host.entered(), closing(TunnelRoutes("192.0.2.1")) as routes:
        routes.set_nodes([PEER])
        path_routes.set_reduced_paths({PEER: 1400})
    lines = host.ip("rule").splitlines()[1:-2]
    ours = [int(line.split(":")[0]) for line in lines if "fwmark 0x8" in line or "341248" in line]
    return ours, [line for line in lines if int(line.split(":")[0]) not in ours]


@pytest.mark.system
def test_the_rules_of_release_0_3_are_replaced(host):
    assert install(host, *RELEASE_0_3) == ([5000, 5001, 5002, 5009], [])


@pytest.mark.system
def test_the_rules_stay_before_those_of_wg_quick_and_move_back_without_it(host):
    install(host)
    ours, others = install(host, *WG_QUICK)
    assert ours == [4980, 4981, 4982, 4989]
    assert ["suppress" in line for line in others] == [True, False]
    for priority in ("4998", "4999"):
        host.ip("rule", "del", "pref", priority)
    assert install(host) == ([5000, 5001, 5002, 5009], [])


@pytest.mark.parametrize("mark", ["51820", "0x80000"])
@pytest.mark.system
def test_a_reduced_path_does_not_take_the_own_packets_of_a_vpn(host, mark):
    install(host)
    assert "mtu 1400" in host.ip("route", "get", PEER)
    assert "mtu 1400" not in host.ip("route", "get", PEER, "mark", mark)


@pytest.mark.parametrize("iptables", ["iptables-nft", "iptables-legacy"])
@pytest.mark.system
def test_the_engines_iptables_rules_are_found(host, iptables):
    assert not host.inside(has_engine_rules)
    host.run(iptables, "-t", "nat", "-N", "DOCKER")
    jump = "-t nat -A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER"
    host.run(iptables, *jump.split())
    host.run(iptables, "-t", "nat", "-A", "DOCKER", "-i", "docker0", "-j", "RETURN")
    host.run(iptables, "-t", "nat", "-A", "POSTROUTING", "-o", "wg0", "-j", "MASQUERADE")
    assert not host.inside(has_engine_rules)
    assert host.inside(lambda: has_engine_rules(""))
    masquerade = "-t nat -A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE"
    host.run(iptables, *masquerade.split())
    assert host.inside(has_engine_rules)
    host.run(iptables, "-t", "nat", "-F", "PREROUTING")
    assert not host.inside(has_engine_rules)


@pytest.mark.system
def test_the_engines_nftables_rules_are_found(host):
    host.run("nft", "table ip docker-bridges { chain nat-POSTROUTING { counter; }; }")
    assert host.inside(has_engine_rules)
    host.run("nft", "flush ruleset")
    assert not host.inside(has_engine_rules)


@pytest.mark.parametrize(
    ("flags", "config", "namespace", "expected"),
    [
        ("", "", "self", True),
        ("--config-file /d.json", '{"ip6tables": false}', "self", True),
        ("--config-file /d.json", '{"iptables": false}', "self", False),
        ("--iptables=false", "", "self", False),
        ("", "", "rootless", False),
    ],
)
def test_which_engines_write_rules(tmp_path, flags, config, namespace, expected):
    for name in ("self/ns/net", "self/ns/user", "rootless/ns/net", "7/root/d.json"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(config)
    assert not engine_writes_rules(tmp_path)
    (tmp_path / "7/ns").symlink_to(tmp_path / namespace / "ns")
    (tmp_path / "7/comm").write_text("dockerd\n")
    (tmp_path / "7/cmdline").write_text("\0".join(["dockerd", *flags.split(), ""]))
    assert engine_writes_rules(tmp_path) == expected
