"""Policies, the VXLAN filter and the probe of `doctor`, on hosts without a firewall.

h1 and h2 are nodes, and h3 is not. h2 sends from another address than it advertises.
"""

import json
import sys

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import NET
from tests.e2e.networking.test_host_networks import in_task

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

WAIT_S = 90
STACK = """
x-task: &task
  image: swarmpy/hello:1
  networks: [plain, local]
  deploy: {placement: {constraints: [node.hostname == h1]}}
services:
  db: {<<: *task, labels: {app: db}, ports: ["8080:80"]}
  web: {<<: *task, networks: [plain, local, encrypted]}
  far: {<<: *task, networks: [plain], deploy: {placement: {constraints: [node.hostname == h2]}}}
networks:
  plain: {driver: overlay, driver_opts: {encrypted: "false"}}
  encrypted: {driver: overlay}
  local: {driver: bridge}
"""
POLICY = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db, namespace: t}
spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress]}
"""


def answers(host, service, name):
    return bool(in_task(host, service, f"timeout 2 wget -qO- {name}"))


def doctor(cluster, host):
    argv = ("doctor", "--state-dir", str(cluster.state_dir(host)), "--format", "json")
    findings = json.loads(cluster.swarmpy(host, *argv, check=False).stdout)
    return {one["what"]: one["ok"] for one in findings if one["name"] in {"probe", "policies"}}


def delivers(sender, host, link):
    """Return whether a frame that is sent in clear reaches a VXLAN device."""
    vxlan_id = link["linkinfo"]["info_data"]["id"]
    host.exec("nft", f"""table netdev seen {{ chain in {{
        type filter hook ingress device {link["ifname"]} priority 0; ether type 0x88b5 counter;
    }}; }}""")  # fmt: skip
    frame = f"08000000{vxlan_id:06x}00{'ff' * 6}02000000000188b5{'00' * 46}"
    send = f"sendto(bytes.fromhex('{frame}'), ('{host.address}', 7948))"
    sender.exec(sys.executable, "-c", f"import socket; socket.socket(type=2).{send}")
    counted = host.exec("nft", "list table netdev seen")
    host.exec("nft", "delete table netdev seen")
    return "packets 0" not in counted


def check_listeners(node, peer, outsider):
    links = json.loads(node.exec("ip", "-j", "-d", "link", "show", "type", "vxlan"))
    assert {"link_netnsid" in link for link in links} == {False, True}, "plain and encrypted"
    for link in links:
        assert not delivers(outsider, node, link)
        assert delivers(peer, node, link) == ("link_netnsid" not in link), link["ifname"]
    ports = {line.split()[3].rpartition(":")[2] for line in node.exec("ss", "-Hltn").splitlines()}
    urls = [f"{scheme}://{node.address}:{port}/" for port in ports for scheme in ("http", "https")]
    served = [url for url in urls if outsider.exec("curl", "-skfm2", url, check=False)]
    assert served == [f"http://{node.address}:8080/"]


def test_protections_work_or_fail_visibly(make_hosts, tmp_path):
    first, second, outsider = make_hosts(3)
    cluster = Cluster([first, second])
    second.exec("ip", "addr", "add", f"{NET}.112/24", "dev", "eth0")
    snat = f"-t nat -A POSTROUTING -o eth0 -j SNAT --to {NET}.112"
    second.exec("iptables", *snat.split())
    cluster.init(first, "--hostname", "h1")
    cluster.join(second, "worker", "--hostname", "h2")
    (tmp_path / "stack.yaml").write_text(STACK)
    (tmp_path / "policy.yaml").write_text(POLICY)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "t")
    until(lambda: answers(second, "far", "db"), WAIT_S, "a VIP across nodes")
    assert answers(first, "web", "tasks.db")
    assert answers(first, "web", f"{first.address}:8080")
    found = doctor(cluster, first)
    assert list(found.values()) == [True] * 4, found
    assert "probe" not in first.docker("ps", "-a") + first.docker("network", "ls")

    cluster.swarmpy(first, "kubectl", "apply", "-f", str(tmp_path / "policy.yaml"))
    until(lambda: not answers(first, "web", "db"), WAIT_S, "the policy")
    addresses = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}"
    db = first.docker("ps", "-qf", "name=t_db.").strip()
    for address in first.docker("inspect", "-f", addresses, db).split():
        assert not answers(first, "web", address)
    assert first.exec("sysctl", "-n", "net.bridge.bridge-nf-call-iptables").strip() == "0"

    first.exec("mount", "-t", "tmpfs", "-o", "ro", "none", "/proc/sys/net/bridge")
    first.exec("sh", "-c", "iptables -t raw -A PREROUTING -p udp --dport 53 -j DROP")
    module, dns = (what for what, is_ok in doctor(cluster, first).items() if not is_ok)
    assert "br_netfilter" in module
    assert "resolve a name" in dns
    status = ("status", "--state-dir", str(cluster.state_dir(first)))
    until(lambda: module in cluster.swarmpy(first, *status, check=False).stdout, WAIT_S, "status")
    first.exec("umount", "/proc/sys/net/bridge")

    cluster.swarmpy(first, "kubectl", "delete", "-f", str(tmp_path / "policy.yaml"))
    check_listeners(first, second, outsider)


ROUTED = """
services:
  db:
    image: swarmpy/hello:1
    labels: {app: db}
    x-swarmpy: {ingress: [{host: db.test, port: 80}]}
"""


def test_a_policy_has_the_same_effect_on_every_router(make_hosts, tmp_path):
    first, second = hosts = make_hosts(2)
    cluster, file = Cluster(hosts), tmp_path / "file.yaml"
    cluster.init(first)
    cluster.join(second, "worker")
    file.write_text(ROUTED)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")

    def expect(status):
        curl = ("curl", "-sm2", "-o/dev/null", "-w%{http_code}", "-HHost: db.test")
        until(
            lambda: {first.exec(*curl, one.address, check=False) for one in hosts} == {status},
            WAIT_S,
            f"status {status} from both nodes",
        )

    for cidr, status in (("198.51.100.0/24", "503"), (f"{NET}.0/24", "200")):
        rule = json.dumps([{"from": [{"ipBlock": {"cidr": cidr}}]}])
        file.write_text(POLICY.replace("policyTypes: [Ingress]", f"ingress: {rule}"))
        applied = cluster.swarmpy(first, "kubectl", "apply", "-f", str(file))
        assert ("503" in applied.stderr) == (status == "503")
        expect(status)
