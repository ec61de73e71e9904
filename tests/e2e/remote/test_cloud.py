"""Two cloud hosts, from the installation to a member's deployment.

Each host has a private /32 address and an MTU of 1450, behind a 1:1 NAT. The laptop is in another
network, and reaches only their public addresses.
"""

import subprocess

import pytest

from tests.e2e import hosts as test_hosts
from tests.e2e.hosts import FABRIC_FILE, NET, run
from tests.e2e.remote import ssh_hosts
from tests.e2e.remote.ssh_hosts import SUDO_USER, wait_for
from tests.e2e.remote.test_machines import finish

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

PUBLIC = ("203.0.113.11", "203.0.113.12")
HOME_NET = "198.51.100"
NAME = "host2.example"
COMPOSE = """
services:
  web:
    build: .
    ports: ["8080:80"]
    healthcheck: {test: [CMD, curl, -f, "http://localhost/"], interval: 5s, start_period: 1m}
    deploy: {replicas: 3}
    x-swarmpy: {ingress: shop.example.com}
"""
# The health check runs curl, which BusyBox lacks.
DOCKERFILE = """
FROM swarmpy/hello:1
COPY curl /bin/
COPY index.html /site/
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "80", "-h", "/site"]
"""
CURL = '#!/bin/sh\nexec wget -q -O /dev/null "$2"\n'


def in_fabric(*argv):
    run("nsenter", f"--net={FABRIC_FILE}", *argv)


def readdress(host, address, gateway, mtu):
    for command in (
        "addr flush dev eth0",
        f"addr add {address}/32 dev eth0",
        f"link set eth0 mtu {mtu}",
        f"route add {gateway} dev eth0",
        f"route add default via {gateway}",
    ):
        host.exec("ip", *command.split())


def build_cloud(hosts, laptop):
    for host in hosts:
        readdress(host, host.address, f"{NET}.1", 1450)
    readdress(laptop, f"{HOME_NET}.2", f"{HOME_NET}.1", 1500)
    in_fabric("ip", "link", "set", laptop.veth_name, "nomaster")
    in_fabric("ip", "addr", "add", f"{HOME_NET}.1/24", "dev", laptop.veth_name)
    in_fabric("ip", "link", "set", "br0", "mtu", "1450")
    redirects = (f"net.ipv4.conf.{name}.send_redirects=0" for name in ("all", "br0"))
    in_fabric("sysctl", "-qw", "net.ipv4.ip_forward=1", *redirects)
    pairs = ", ".join(f"{at} : {host.address}" for at, host in zip(PUBLIC, hosts, strict=True))
    rules = f"""table ip cloud {{
        chain prerouting {{
            type nat hook prerouting priority dstnat
            dnat to ip daddr map {{ {pairs} }}
        }}
        chain forward {{
            type filter hook forward priority 0
            ct status dnat accept
            iifname {laptop.veth_name} drop
        }}
    }}"""
    in_fabric("nft", rules)


@pytest.fixture
def laptop(make_hosts, image_file):
    """`make_hosts` removes the hosts. Their engines start after the network has changed."""
    *hosts, client = test_hosts.create(3)
    build_cloud(hosts, client)
    for host in (*hosts, client):
        host.start_engine(120, live_restore=False)
    client.docker("load", "-q", "-i", str(image_file))
    created = ssh_hosts.set_up(hosts, client, 8080)
    client.exec("nft", "delete table inet laptop")
    ssh_hosts.write(client, "/etc/hosts", f"127.0.0.1 localhost\n{PUBLIC[1]} {NAME}\n")
    (created.ssh_dir / "config").write_text(
        f"Host host1\nHostName {PUBLIC[0]}\nHostKeyAlias h1\nHost {NAME}\nHostKeyAlias h2\n"
    )
    return created


def test_from_the_installation_to_a_members_deployment(laptop):
    project = laptop.host.root / "shop"
    project.mkdir()
    for name, text in (("compose.yaml", COMPOSE), ("Dockerfile", DOCKERFILE), ("curl", CURL)):
        (project / name).write_text(text)
    (project / "curl").chmod(0o755)

    def deploy(author, **environment):
        page = f"{author}\n" * 5000  # larger than the MTU
        (project / "index.html").write_text(page)
        laptop.swarmpy("stack", "deploy", "-c", f"{project}/compose.yaml", "shop", **environment)
        for address in PUBLIC:
            url = f"http://{address}:8080/"
            wait_for(lambda url=url: laptop.fetch(url) == page)
            assert all(laptop.fetch(url) == page for _ in range(6))

    def client(*argv, **environment):
        variables = laptop.environment | {"DOCKER_HOST": ""} | environment
        return subprocess.check_output(laptop.command(*argv), env=variables, text=True, timeout=120)

    finish(laptop.start("machine", "init", "root@host1", "--no-compile"))
    finish(laptop.start("machine", "add", f"{SUDO_USER}@{NAME}", "--role=manager", "--no-compile"))
    assert NAME in laptop.swarmpy("node", "inspect", "h2").stdout
    deploy("administrator")
    assert not laptop.fetch(f"http://{NET}.11:8080/")

    assert f"https://{NET}" not in laptop.swarmpy("kubeconfig", "-").stdout
    assert f"tcp://{NAME}:2374" in laptop.swarmpy("docker-context", "--manager=h2").stdout
    assert "shop_web" in client("docker", "--context=swarmpy", "service", "ls")
    # A port that is already serving gets a certificate for a new address.
    laptop.swarmpy("node", "update", "h2", "--public-addr", PUBLIC[1])
    assert f"tcp://{PUBLIC[1]}:2374" in laptop.swarmpy("docker-context", "--manager=h2").stdout
    assert "shop_web" in client("docker", "--context=swarmpy", "service", "ls")

    for node in ("h1", "h2"):  # as in a swarm that was set up on its hosts
        laptop.swarmpy("node", "update", node, "--public-addr=")
    added = laptop.swarmpy("user", "add", "alice", "--role=edit", "--namespace=shop", "--quiet")
    alice = {"HOME": "/mnt/alice"}
    laptop.host.exec("mkdir", alice["HOME"])
    assert not laptop.swarmpy("user", "accept", added.stdout.strip(), **alice).stderr
    deploy("alice", **alice)
    assert "web" in client("kubectl", "--context=shop-alice", "get", "pods", **alice)
    assert "shop_web" in client("docker", "--context=shop-alice", "service", "ls", **alice)
    laptop.swarmpy("status")

    laptop.swarmpy("dashboard", "enable")
    (project / "ca.pem").write_text(laptop.swarmpy("swarm", "ca").stdout)
    status = laptop.swarmpy("dashboard", "status").stdout
    for host in (PUBLIC[0], NAME):
        assert (url := f"https://{host}:9443/") in status
        assert "<html" in client("curl", "-fsS", "--cacert", f"{project}/ca.pem", url)
