"""With IPVS and ufw, dnsmasq has port 53 while the node's DNS server answers on the gateway."""

import asyncio
import random
import shutil
import subprocess
from contextlib import closing, contextmanager

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.dns.zone import Zone
from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network.routing import Endpoint, Listener, RoutingTable
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.dns import DnsServer
from swarmpy.dataplane.host.kernel import HostKernel
from swarmpy.dataplane.host.rules import HostRules
from swarmpy.dataplane.ipvs import IpvsRouter
from swarmpy.pb.objects_pb2 import Task
from tests.dataplane.dns.harness import NETWORK, service
from tests.dataplane.stages import GATEWAY, NODE, VIRTUAL, kernel_stage
from tests.e2e.networking.dnsmasq import DNSMASQ, LAN_ADDRESS, LAN_NAME, needs_dnsmasq, resolves

pytestmark = [pytest.mark.long, pytest.mark.timeout(600), needs_dnsmasq]

UFW = 'mount --bind "$0" /etc/ufw; ufw allow in on eth0 to any port 53; ufw --force enable'


@contextmanager
def dnsmasq_on(host):
    argv = ["nsenter", f"--net=/run/netns/{host.name}", *DNSMASQ]
    with subprocess.Popen(argv, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "started" in process.stderr.readline()
            yield
        finally:
            process.kill()


def enable_ufw(directory):
    """Enable it in the current network namespace, with the rules that a daemon adds."""
    settings = shutil.copytree("/etc/ufw", directory / "ufw")
    subprocess.run(["unshare", "--mount", "sh", "-ec", UFW, settings], check=True)
    with closing(HostKernel()) as kernel:
        kernel.apply(HostRules())


async def check_both_servers(stage):
    for client, *query in (
        ("client", NODE, LAN_NAME, LAN_ADDRESS),
        ("node", NODE, LAN_NAME, LAN_ADDRESS),
        ("node", "127.0.0.1", LAN_NAME, LAN_ADDRESS),
        ("b", GATEWAY, "web", VIRTUAL.address),
        ("b", GATEWAY, LAN_NAME, LAN_ADDRESS),
    ):
        namespace = f"/run/netns/{stage.hosts[client].name}"
        assert await asyncio.to_thread(resolves, namespace, *query), (client, query)


async def test_dnsmasq_answers_on_the_hosts_network_and_on_a_published_port(tmp_path):
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text(f"nameserver {NODE}\n")
    server = DnsServer("swarm", SystemClock(), random.Random(1), resolv_conf=resolv_conf)
    async with kernel_stage(IpvsRouter) as stage, TaskGroup() as group:
        node = stage.hosts["node"]
        enable_ufw(tmp_path)
        task = Task(
            id="b", addresses=[{"network_id": NETWORK, "address": f"{stage.address('b')}/24"}]
        )
        server.install(Zone([service(own=VIRTUAL.address)], [task]))
        running = group.create_task(server.run())
        await asyncio.sleep(0)

        with dnsmasq_on(node):  # it binds first
            assert await server.serve(NETWORK, GATEWAY) == ""
            await check_both_servers(stage)
        with dnsmasq_on(node):  # it binds second
            await check_both_servers(stage)

        address = stage.address("a")
        endpoint = Endpoint(address, 53, "a", is_local=True, address=address, target=53)
        table = RoutingTable({Listener(protocol, 53): (endpoint,) for protocol in (TCP, UDP)})
        with dnsmasq_on(stage.hosts["a"]):
            assert await stage.plane.install(table) == {}
            await check_both_servers(stage)
        assert "C0000201 0035" in node.run("cat", "/proc/net/ip_vs_conn"), "IPVS forwards NODE:53"
        running.cancel()
