"""`swarmpy doctor` finds the ports that a firewall blocks, and prints commands that open them."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from swarmpy.daemon.diagnostics.firewall_advice import (
    Filter,
    HostFacts,
    Port,
    advise,
    required_ports,
)
from swarmpy.daemon.diagnostics.packet_filter import parse_iptables, parse_nftables
from swarmpy.daemon.settings import Settings

HOST = HostFacts("lan0", "10.95.0.2", nodes=["10.95.0.7"])
HTTP, GOSSIP, VXLAN = (
    Port(80),
    Port(7947, is_for_nodes=True),
    Port(7948, "udp", only_from="10.95.0.7"),
)
PORTS = [HTTP, GOSSIP, VXLAN]
needs_nft = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("nft"), reason="needs root and nft"
)


@pytest.mark.parametrize(
    ("rules", "blocked"),
    [
        ([], PORTS),
        (["-p tcp -m multiport --dports 22,80,7000:8000 -j ACCEPT"], [VXLAN]),
        (["-s 10.95.0.0/24 -j ACCEPT"], [HTTP]),
        (["-s 10.96.0.0/24 -p tcp -m tcp --dport 7947 -j ACCEPT"], PORTS),
        (["-s 192.0.2.1/32 -p tcp -m tcp --dport 80 -j ACCEPT"], [GOSSIP, VXLAN]),
        (["-i lan+ -j ACCEPT"], []),
        (["! -i lan0 -j ACCEPT", "-m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT"], PORTS),
        (["-m set --match-set banned src -j DROP", "-j LOG", "-j ACCEPT"], []),
        (["-p udp -j REJECT --reject-with icmp-port-unreachable", "-j ACCEPT"], [VXLAN]),
        (['-p tcp -m comment --comment "-j DROP" -j ACCEPT'], [VXLAN]),
        (["-m connmark --mark 0x10000000/0x10000000 -j ACCEPT"], PORTS),
        (["-j web", "-p udp -j ACCEPT"], [GOSSIP]),
        (["-g web", "-p udp -j ACCEPT"], [GOSSIP, VXLAN]),
        (["-j loop"], PORTS),
    ],
)
def test_iptables_rules_are_evaluated_in_order(rules, blocked):
    fixed = ["-P INPUT DROP", "-A web -p tcp -m tcp --dport 80 -j ACCEPT", "-A loop -j loop"]
    table = parse_iptables("\n".join([*fixed, *(f"-A INPUT {rule}" for rule in rules)]))
    advice = advise(Filter("iptables", "input", table, "INPUT"), PORTS, HOST)
    assert advice.blocked == [str(port) for port in blocked]
    for command in advice.commands:
        table.chains.setdefault("INPUT", [])[:0] = parse_iptables(
            command.replace("iptables -I", "-A")
        ).chains["INPUT"]
    assert not advise(Filter("iptables", "input", table, "INPUT"), PORTS, HOST).blocked


def nft_advice(ruleset, commands=(), hook="input"):
    script = "\n".join(["nft -f -", *commands, "nft --json list ruleset"])
    listing = subprocess.run(
        ["unshare", "--net", "sh", "-ec", script],
        input=ruleset,
        capture_output=True,
        text=True,
        check=True,
    )
    table = parse_nftables(json.loads(listing.stdout)["nftables"])
    return advise(Filter("nftables", hook, table, "base", "inet host"), PORTS, HOST)


@needs_nft
@pytest.mark.parametrize(
    ("rules", "blocked"),
    [
        ("", PORTS),
        ("tcp dport { 22, 80, 7000-8000 } counter accept", [VXLAN]),
        ("ip saddr @nodes accept", [HTTP]),
        (
            "ip saddr 10.95.0.1-10.95.0.9 meta l4proto { tcp, udp } th dport 7947-7949 accept",
            [HTTP],
        ),
        ("meta l4proto . th dport { tcp . 80, udp . 7948 } accept", [GOSSIP]),
        ("tcp dport vmap { 80 : accept, 7947 : drop }; accept", [GOSSIP]),
        ('iifname vmap { "lan0" : jump web }; udp dport != 53 accept', [GOSSIP]),
        ("ip6 saddr ::/0 tcp dport 80 accept; limit rate 5/second accept", PORTS),
        (
            'iifname "lan*" ct state new tcp dport 80 limit rate 5/second accept; reject',
            [GOSSIP, VXLAN],
        ),
    ],
)
@pytest.mark.system
def test_nftables_rules_are_evaluated_and_the_printed_commands_suffice(rules, blocked):
    ruleset = f"""table inet host {{
      set nodes {{ type ipv4_addr; flags interval; elements = {{ 10.95.0.0/24 }} }}
      chain web {{ tcp dport 80 accept; }}
      chain base {{
        type filter hook input priority 0; policy drop
        ct state vmap {{ established : accept, related : accept, invalid : drop }}
        iif lo accept
        {rules}
      }}
    }}\n"""
    advice = nft_advice(ruleset)
    assert [name for name in advice.blocked if "DNS" not in name] == list(map(str, blocked))
    assert not nft_advice(ruleset, advice.commands).blocked


@needs_nft
@pytest.mark.system
def test_a_forward_chain_must_pass_containers_and_published_ports():
    ruleset = (
        "table inet host { chain base { type filter hook forward priority 0; policy drop; }; }"
    )
    advice = nft_advice(ruleset, hook="forward")
    assert advice.blocked == ["replies to containers", "published ports", "traffic from containers"]
    assert not nft_advice(ruleset, advice.commands, "forward").blocked


@needs_nft
@pytest.mark.system
def test_firewalld_commands_name_the_zone_of_the_interface():
    """The file is the ruleset of firewalld 1.3 with lan0 in the zone "work"."""
    argv = ["unshare", "--net", "sh", "-ec", "nft -f - && nft --json list ruleset"]
    ruleset = Path(__file__).with_name("firewalld.nft").read_bytes()
    listing = subprocess.run(argv, input=ruleset, capture_output=True, check=True).stdout
    table = parse_nftables(json.loads(listing)["nftables"])
    found = Filter("firewalld", "input", table, "filter_INPUT")
    assert advise(found, [Port(22), HTTP, VXLAN], HOST).commands == [
        "firewall-cmd --permanent --zone=work --add-port=80/tcp",
        "firewall-cmd --permanent --zone=work --add-rich-rule="
        "'rule family=ipv4 source address=10.95.0.7 port port=7948 protocol=udp accept'",
        "firewall-cmd --reload",
    ]


def test_a_worker_needs_no_manager_ports_and_none_that_are_disabled():
    settings = Settings(Path("/state"), HOST.address, https_port=0, gossip_port=9000)
    ports = required_ports(settings, HOST.nodes, is_manager=False, has_tunnels=False)
    assert list(map(str, ports)) == ["7950/tcp", "9000/tcp", "9000/udp", "80/tcp"]


@pytest.mark.parametrize(
    ("dropped", "transfer_port", "blocked", "is_optional"),
    [
        ("7950", 7950, ["7950/tcp"], True),
        ("80,7950", 7950, ["7950/tcp", "80/tcp"], False),
        ("80,7950", 0, ["80/tcp"], False),
        ("80", 80, ["80/tcp"], False),
        ("2374", 7950, ["2374/tcp"], True),
    ],
)
def test_the_transfer_port_and_the_docker_api_are_optional(
    dropped, transfer_port, blocked, is_optional
):
    settings = Settings(Path("/state"), HOST.address, transfer_port=transfer_port)
    ports = list(required_ports(settings, HOST.nodes, is_manager=True, has_tunnels=False))
    rule = f"-A INPUT -p tcp -m multiport --dports {dropped} -j DROP"
    table = parse_iptables(f"-P INPUT ACCEPT\n{rule}")
    advice = advise(Filter("iptables", "input", table, "INPUT"), ports, HOST)
    assert (advice.blocked, advice.is_optional) == (blocked, is_optional)
