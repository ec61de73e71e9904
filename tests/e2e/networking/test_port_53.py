"""A real dnsmasq serves port 53 of a host, whose containers still resolve service names."""

import json
import os
import shutil
import signal

import pytest

from tests.e2e.cluster import kill_traffic, until
from tests.e2e.hosts import FABRIC_FILE, run_detached
from tests.e2e.networking.dnsmasq import (
    DNSMASQ,
    FORMS,
    LAN_ADDRESS,
    LAN_NAME,
    WEB,
    dnsmasq_service,
    needs_dnsmasq,
    resolves,
)
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600), needs_dnsmasq]

ENGINE_RESOLVER = "127.0.0.11"
PID_AND_ADDRESS = "{{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
LAST_RELEASE_ON_PORT_53 = "0.5.0"


class Site:
    """One host behind ufw, whose resolv.conf names the host itself."""

    def __init__(self, host, directory):
        self.host = host
        self.cluster = MixedCluster([host], upgraded={host})
        self.state_dir = self.cluster.state_dir(host)
        self._directory = directory
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        shutil.copytree("/etc/ufw", directory / "ufw")
        self._configure_host()

    def _configure_host(self):
        for name in ("resolv.conf", "ufw"):
            self.host.exec("mount", "--bind", str(self._directory / name), f"/etc/{name}")
        self.host.exec("ufw", "--force", "enable")
        self.host.exec("ufw", "allow", "in", "on", "eth0", "to", "any", "port", "53")

    def start(self, data_plane="nftables"):
        self.cluster.init(self.host, "--data-plane", data_plane)
        self.deploy("web", WEB)

    def swarmpy(self, *argv, **options):
        return self.cluster.swarmpy(self.host, *argv, **options)

    def local(self, *argv, **options):
        return self.swarmpy(*argv, "--state-dir", str(self.state_dir), **options)

    def deploy(self, name, service, **options):
        file = json.dumps({"services": {name: service}})
        argv = ("stack", "deploy", "--resolve-image", "never", "-c", "-", name)
        return self.swarmpy(*argv, stdin=file, **options)

    def deploy_dnsmasq(self, form, **options):
        return self.deploy("dns", dnsmasq_service(form), **options)

    def reboot(self):
        """Start the host again, without its node."""
        until(lambda: self.host.power_off() or not self.host.pids(), WAIT_S, "the host is off")
        self.host.reset_kernel_state()
        self._configure_host()
        self.host.start_engine(WAIT_S)

    def start_node(self):
        self.cluster.start_node(self.host, DOCKER_HOST=self.host.docker_host)

    def container_resolves(self, name="tasks.web", expected=None):
        """Only the node's DNS server knows the default name, which has the container's address."""
        ids = self.host.docker("ps", "-q", "--filter", "name=web_web").split()
        if not ids:
            return False
        pid, address = self.host.docker("inspect", "-f", PID_AND_ADDRESS, ids[0]).split()
        return resolves(f"/proc/{pid}/ns/net", ENGINE_RESOLVER, name, expected or address)

    def serves_the_lan(self):
        return resolves(FABRIC_FILE, self.host.address, LAN_NAME, LAN_ADDRESS)

    def check_both_servers(self):
        until(self.serves_the_lan, WAIT_S, "dnsmasq answers another machine")
        until(self.container_resolves, WAIT_S, "a container resolves a service")
        for address in ("127.0.0.1", self.host.address):
            assert resolves(self.host.namespace_files[0], address, LAN_NAME, LAN_ADDRESS), address
        assert self.container_resolves(LAN_NAME, LAN_ADDRESS)

    def until_healthy(self):
        until(lambda: not self.swarmpy("status", check=False).returncode, WAIT_S, "it is healthy")

    def redirect_tables(self):
        return [x for x in self.host.exec("nft", "list tables").split() if "swarmpy-dns" in x]


@pytest.fixture
def site(make_hosts, tmp_path):
    return Site(make_hosts(1)[0], tmp_path)


def test_dnsmasq_answers_in_both_forms(site):
    site.start()
    for form in ("published", "host-network"):
        assert "port 53" not in site.deploy_dnsmasq(form).stderr
        site.check_both_servers()
        site.swarmpy("stack", "rm", "dns")
        until(lambda: not site.host.exec("ss", "-Hltun", "sport = 53"), WAIT_S, "the port is free")


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("data_plane", ["nftables", "mesh"])
def test_both_servers_answer_after_an_upgrade_a_crash_and_a_reboot(site, data_plane, form):
    site.cluster.release = LAST_RELEASE_ON_PORT_53
    site.cluster.upgraded.clear()
    site.start(data_plane)
    before = containers(site.host)
    assert site.host.exec("ss", "-Hlun", "sport = 53")
    site.local("stop")
    site.cluster.upgraded.add(site.host)
    site.local("start")
    site.deploy_dnsmasq(form)
    site.check_both_servers()
    assert before < containers(site.host)
    site.until_healthy()
    site.swarmpy("net", "doctor")

    for pid in site.cluster.node_pids(site.host):
        os.kill(pid, signal.SIGKILL)
    site.check_both_servers()
    [table] = site.redirect_tables()
    site.host.exec("nft", f"delete table ip {table}")  # as a firewall's reload does
    site.check_both_servers()

    kill_traffic(site.state_dir)
    site.local("start")
    site.check_both_servers()
    assert len(site.redirect_tables()) == 1

    site.local("stop")
    assert site.redirect_tables() == []
    assert site.serves_the_lan() == ((data_plane, form) != ("mesh", "published"))
    site.local("start")
    site.check_both_servers()

    site.reboot()
    site.start_node()
    site.check_both_servers()
    site.until_healthy()


def test_names_resolve_if_dnsmasq_binds_first_after_a_reboot(site, tmp_path):
    site.start()
    site.reboot()
    run_detached(site.host.inside(*DNSMASQ), tmp_path / "dnsmasq.log")
    until(site.serves_the_lan, WAIT_S, "dnsmasq has the port")
    site.start_node()
    site.check_both_servers()
    site.until_healthy()
    site.host.exec("ufw", "disable")
    report = site.local("doctor", check=False).stdout
    lines = [line for line in report.splitlines() if " names " in line or "resolve a name" in line]
    assert [line[0] for line in lines] == ["✔", "✔"], report


def test_a_node_that_cannot_redirect_binds_port_53_and_says_so(site, tmp_path):
    run_detached(site.host.inside(*DNSMASQ, "--port=7951"), tmp_path / "dnsmasq.log")
    site.start()
    until(site.container_resolves, WAIT_S, "a container resolves a service")
    warnings = site.deploy_dnsmasq("published").stderr
    assert "in use by SwarmPy" in warnings
    assert "port 7951 is free" in warnings


def test_systemd_resolved_is_named_with_its_remedy(site, tmp_path):
    """A dnsmasq with its name and its address stands in for it."""
    program = shutil.copy(DNSMASQ[0], tmp_path / "systemd-resolved")
    stub = (str(program), *DNSMASQ[1:], "--bind-interfaces", "--listen-address=127.0.0.53")
    run_detached(site.host.inside(*stub), tmp_path / "stub.log")
    site.start()
    for form in ("host-network", "host-mode"):
        assert "DNSStubListener=no" in site.deploy_dnsmasq(form, check=False).stderr
        site.swarmpy("stack", "rm", "dns")
    for text in (
        site.deploy_dnsmasq("published").stderr,
        site.swarmpy("status", check=False).stdout,
        site.local("doctor", check=False).stdout,
    ):
        assert "systemd-resolved (pid" in text
        assert "DNSStubListener=no" in text
    os.kill(int(site.host.exec("pgrep", "-f", f"^{program}")), signal.SIGTERM)
    site.check_both_servers()
    site.until_healthy()


def test_status_names_a_firewall_that_drops_the_queries_of_containers(site):
    site.start()
    chain = "type filter hook input priority 0; policy drop; iif {lo, eth0} accept;"
    site.host.exec("nft", f"table inet strict {{ chain input {{ {chain} }}; }}")
    until(lambda: "DnsUnreachable" in site.swarmpy("status", check=False).stdout, 120, "reported")
    site.host.exec("nft", "delete table inet strict")
    site.until_healthy()


def test_dnsmasq_moves_from_a_published_port_to_the_hosts_network(site):
    site.start()
    for form in ("published", "host-network"):
        site.deploy_dnsmasq(form)
        site.check_both_servers()
