"""Hosts as providers deliver them: behind 1:1 NAT, with a firewall and a small path MTU.

h1 and h2 are managers, each behind its own NAT router that does not loop traffic back. Both have
the same private address. h3 is a worker without NAT. h3 joins over a path that silently drops
packets above 1400 bytes, and all ICMP.
"""

import json
import shutil
import sys

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, NET, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

WAIT_S = 90
PRIVATE, ROUTER = "192.168.77.2", "192.168.77.1"
OUTSIDE = ("nsenter", f"--net=/run/netns/{FABRIC}")
SIZE = 300_000
STACK = r"""
x-web: &web
  image: swarmpy/hello:1
  stop_grace_period: 0s
  entrypoint: ["sh", "-c"]
  command:
    - |
      mkdir -p /tmp/www/cgi-bin
      printf '#!/bin/sh\necho\necho $$REMOTE_ADDR\n' >/tmp/www/cgi-bin/who
      chmod +x /tmp/www/cgi-bin/who
      head -c 300000 /dev/zero | tr '\0' x >/tmp/www/large
      exec httpd -f -p 80 -h /tmp/www
services:
  secret:
    <<: *web
    ports: ["8080:80"]
    networks: [encrypted]
    x-swarmpy: {ingress: {host: secret.example}}
    deploy: {placement: {constraints: [node.hostname == h1]}}
  plain:
    <<: *web
    ports: ["8081:80"]
    networks: [plain]
    x-swarmpy: {ingress: {host: plain.example}}
    deploy: {placement: {constraints: [node.hostname == h2]}}
  far:
    <<: *web
    ports: ["8082:80"]
    networks: [plain, encrypted]
    deploy: {placement: {constraints: [node.hostname == h3]}}
  local:
    <<: *web
    networks: [bridge]
    deploy: {placement: {constraints: [node.hostname == h3]}}
networks:
  encrypted: {driver: overlay}
  plain: {driver: overlay, driver_opts: {encrypted: "false"}}
  bridge: {driver: bridge}
"""
BLACK_HOLE = """
table bridge path {{
  chain forward {{
    type filter hook forward priority 0
    ip protocol icmp drop
    ip saddr {0} ip length > {1} drop
    ip daddr {0} ip length > {1} drop
    ip frag-off & 0x1fff != 0 drop
  }}
}}
"""
DEFAULT_DROP = """
table inet filter {
  chain input { type filter hook input priority 0; policy drop; tcp dport 22 accept; }
  chain forward { type filter hook forward priority 0; policy drop; }
}
"""


def router_of(host):
    return f"{host.namespace}-nat"


def put_behind_nat(host):
    """Move the host's link and address to a new router, which translates it 1:1."""
    router = router_of(host)
    run("ip", "netns", "add", router)
    run("ip", "-n", host.namespace, "link", "set", "eth0", "netns", router)
    for namespace, command in (
        (router, f"link add inside type veth peer name eth0 netns {host.namespace}"),
        (router, f"addr add {host.address}/24 dev eth0"),
        (router, f"addr add {ROUTER}/24 dev inside"),
        (router, "link set eth0 up"),
        (router, "link set inside up"),
        (host.namespace, f"addr add {PRIVATE}/24 dev eth0"),
        (host.namespace, "link set eth0 up"),
        (host.namespace, f"route add default via {ROUTER}"),
    ):
        run("ip", "-n", namespace, *command.split())
    in_router(host, "sysctl", "-qw", "net.ipv4.ip_forward=1")
    in_router(host, "nft", f"""table ip nat {{
      chain in {{ type nat hook prerouting priority -100; iifname eth0 dnat to {PRIVATE}; }}
      chain out {{ type nat hook postrouting priority 100; oifname eth0 snat to {host.address}; }}
    }}""")  # fmt: skip


def in_router(host, *argv):
    run("nsenter", f"--net=/run/netns/{router_of(host)}", *argv)


def set_path_mtu(host, mtu):
    run(*OUTSIDE, "nft", "add table bridge path; delete table bridge path")
    if mtu:
        run(*OUTSIDE, "nft", BLACK_HOLE.format(host.address, mtu))


@pytest.fixture
def cluster(make_hosts, tmp_path_factory):
    cluster = Cluster(make_hosts(3))
    first, second, third = cluster.hosts
    try:
        for host in (first, second):
            put_behind_nat(host)
            in_router(host, "ip", "link", "set", "eth0", "gso_max_segs", "1")
        third.exec("ip", "link", "set", "eth0", "gso_max_segs", "1")  # the bridge sees real sizes
        set_path_mtu(third, 1400)
        cluster.init(first, "--hostname", "h1")
        cluster.join(second, "manager", "--hostname", "h2")
        cluster.join(third, "worker", "--hostname", "h3")
        file = tmp_path_factory.mktemp("stack") / "stack.yaml"
        file.write_text(STACK)
        cluster.swarmpy(first, "cluster", "update", "--dispatcher-heartbeat", "60s")
        cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
        yield cluster
    finally:
        for host in (first, second):
            run("ip", "netns", "del", router_of(host), check=False)


def fetch(host, port, path="large", name="", source=OUTSIDE):
    header = ("-H", f"Host: {name}.example") if name else ()
    url = f"http://{host.address}:{port}/{path}"
    return run(*source, "curl", "-sf", "-m", "2", *header, url, check=False).strip()


def in_task(host, service, command):
    container = host.docker("ps", "-q", "-f", f"name=t_{service}.").split()[0]
    return host.docker("exec", container, "sh", "-c", command, check=False)


def downloads(host, service, target):
    return in_task(host, service, f"timeout 3 wget -qO- {target}/large | wc -c").strip() == str(
        SIZE
    )


def check_serving(cluster, entries=None):
    """Large responses arrive from every published port and route, and between containers."""
    first, second, third = cluster.hosts
    for host in entries or cluster.hosts:
        for port, name in [(8080, ""), (8081, ""), (8082, ""), (80, "secret"), (80, "plain")]:
            what = f"{host.name} serves {name or port}"
            until(lambda: len(fetch(host, port, name=name)) == SIZE, WAIT_S, what)  # noqa: B023
    for case in [(first, "secret", "far"), (second, "plain", "far"), (third, "far", "secret"),
                 (third, "far", "plain"), (third, "local", "local")]:  # fmt: skip
        until(lambda: downloads(*case), WAIT_S, f"{case[1]} downloads from {case[2]}")  # noqa: B023


def net_doctor(cluster, *expected, code):
    """Return the first output of `net doctor` that has this exit code and these texts."""
    outputs = []

    def matches():
        result = cluster.swarmpy(cluster.hosts[0], "net", "doctor", check=False)
        outputs.append(result.stdout)
        print(result.stdout, result.stderr, file=sys.stderr)
        return result.returncode == code and all(text in result.stdout for text in expected)

    until(matches, WAIT_S, f"net doctor exits with {code} and reports {expected}")
    return outputs[-1]


def path_routes(host):
    return host.exec("ip", "route", "show", "table", str(0x53500), check=False)


def check_nat_and_a_small_path_mtu(cluster):
    first, second, third = cluster.hosts
    check_serving(cluster)
    for host in cluster.hosts:
        for port in (8080, 8081, 8082):
            what = f"the task of {port} sees the client of {host.name}"
            until(lambda: f"{NET}.1]" in fetch(host, port, "cgi-bin/who"), WAIT_S, what)  # noqa: B023
    assert len(fetch(first, 8080, source=first.inside())) == SIZE, "from its own public address"
    assert downloads(first, "secret", f"{first.address}:8081")
    assert "mtu 1400" in path_routes(first)
    assert second.address not in path_routes(first), "other paths keep their MTU"
    large_ping = "ping -c 1 -W 1 -s 1400 tasks.{} >/dev/null && echo ok"
    for target in ("secret", "plain"):
        until(lambda: in_task(third, "far", large_ping.format(target)), WAIT_S, target)  # noqa: B023
    net_doctor(
        cluster,
        f"h1 is behind NAT: it advertises {first.address} and binds to {PRIVATE}",
        "h3 → h1: path MTU is 1400 bytes, 1500 elsewhere; packets are limited to it",
        code=0,
    )


def check_changed_path_mtu_is_named_and_adapted_to(cluster):
    third = cluster.hosts[2]
    until(lambda: path_routes(third).count("mtu 1400") == 2, WAIT_S, "the first limit")
    set_path_mtu(third, 1350)
    output = net_doctor(cluster, "path MTU is 1350 bytes", code=1)
    assert "sends packets of up to 1400" in output
    assert "open " not in output
    check_serving(cluster, [third])
    set_path_mtu(third, 0)
    until(lambda: not any(map(path_routes, cluster.hosts)), WAIT_S, "the limits are removed")
    assert "5009" not in third.exec("ip", "rule")


def check_sysctls_are_restored_or_named(cluster):
    third = cluster.hosts[2]
    check_serving(cluster, [third])
    tunnels = ("swarmpy-nodes", "swarmpy-plain", "swarmpy-secure")
    strict = [f"net.ipv4.conf.{name}.rp_filter=1" for name in tunnels]
    third.exec("mount", "--bind", "-o", "ro", "/proc/sys", "/proc/sys")
    try:
        run("nsenter", f"--net=/run/netns/{third.namespace}", "sysctl", "-qw", *strict)
        output = net_doctor(cluster, "h3: net.ipv4.conf.swarmpy-nodes.rp_filter is 1", code=1)
        assert "open " not in output
        assert not fetch(cluster.hosts[0], 8082), "this is what breaks the published port"
    finally:
        third.exec("umount", "/proc/sys")
    third.exec("sysctl", "-qw", "net.ipv4.ip_forward=0", "net.bridge.bridge-nf-call-iptables=0")
    check_serving(cluster)
    assert third.exec("sysctl", "-n", "net.bridge.bridge-nf-call-iptables").strip() == "0"


def check_nat_that_forwards_nothing_is_named(cluster):
    second = cluster.hosts[1]
    in_router(second, "nft", """table ip closed { chain forward {
      type filter hook forward priority 0; iifname eth0 ct state new drop; }; }""")  # fmt: skip
    try:
        output = net_doctor(cluster, f"NAT does not forward it to {PRIVATE}", code=1)
        assert "open the gossip port" not in output
    finally:
        in_router(second, "nft", "delete table ip closed")


def firewall_findings(cluster, host):
    argv = ("doctor", "--state-dir", str(cluster.state_dir(host)), "--format", "json")
    findings = json.loads(cluster.swarmpy(host, *argv, check=False).stdout)
    return [finding for finding in findings if finding["name"] == "firewall"]


def run_printed_commands(cluster, host, tool):
    argv = ("doctor", "--state-dir", str(cluster.state_dir(host)))
    result = cluster.swarmpy(host, *argv, check=False)
    assert result.returncode == 1
    lines = [line.strip() for line in result.stdout.splitlines()]
    commands = [line for line in lines if line.startswith(f"{tool} ")]
    host.exec("sh", "-ec", "\n".join(commands))
    [finding] = firewall_findings(cluster, host)
    assert finding["ok"], finding
    assert "allows the ports" in finding["what"]
    return commands


def check_doctors_commands_open_ufw_and_nftables(cluster, tmp_path):
    first, second, third = cluster.hosts
    shutil.copytree("/etc/ufw", tmp_path / "ufw")
    third.exec("mount", "--bind", str(tmp_path / "ufw"), "/etc/ufw")
    try:
        third.exec("ufw", "--force", "enable")
        assert downloads(third, "far", "tasks.far"), "DNS needs no command"
        assert downloads(third, "local", "tasks.local")
        assert not fetch(third, 80, name="plain")
        assert run_printed_commands(cluster, third, "ufw") == [
            "ufw allow 7947/tcp",
            "ufw allow 7947/udp",
            f"ufw allow proto udp from {first.address} to any port 7948",
            f"ufw allow proto udp from {second.address} to any port 7948",
            "ufw allow 7949/udp",
            "ufw allow 7950/tcp",
            "ufw allow 80/tcp",
            "ufw allow 443/tcp",
        ]
        third.exec("ufw", "delete", "allow", "7950/tcp")
        [warning] = firewall_findings(cluster, third)
        assert (warning["ok"], warning["remedy"]) == (True, "ufw allow 7950/tcp")
        assert warning["what"].startswith("warning: ufw blocks 7950/tcp, so images and volumes")
        third.exec("ufw", "reload")
        cluster.swarmpy(second, "dashboard", "enable")
        second.exec("nft", DEFAULT_DROP)
        commands = run_printed_commands(cluster, second, "nft")
        assert "nft 'insert rule inet filter input tcp dport 2377 accept'" in commands
        assert "nft 'insert rule inet filter input tcp dport 9443 accept'" in commands
        cluster.swarmpy(second, "dashboard", "disable")
        check_serving(cluster)
        net_doctor(cluster, code=0)
    finally:
        second.exec("nft", "delete table inet filter", check=False)
        third.exec("ufw", "disable")
        third.exec("umount", "/etc/ufw")


def check_leaving_removes_rules_and_routes(cluster):
    third = cluster.hosts[2]
    set_path_mtu(third, 1400)
    net_doctor(cluster, "h3 → h1: path MTU is 1400 bytes", code=0)
    assert path_routes(third)
    cluster.swarmpy(third, "leave", "--state-dir", str(cluster.state_dir(third)))
    assert "swarmpy-host" not in third.exec("nft", "list", "tables")
    assert "connmark" not in third.exec("iptables", "-S", "INPUT")
    assert (path_routes(third), "5009" in third.exec("ip", "rule")) == ("", False)


def test_hosts_behind_nat_and_firewalls_serve_and_their_faults_are_named(cluster, tmp_path):
    check_nat_and_a_small_path_mtu(cluster)
    check_changed_path_mtu_is_named_and_adapted_to(cluster)
    check_sysctls_are_restored_or_named(cluster)
    check_nat_that_forwards_nothing_is_named(cluster)
    check_doctors_commands_open_ufw_and_nftables(cluster, tmp_path)
    check_leaving_removes_rules_and_routes(cluster)
