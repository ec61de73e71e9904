"""Automatic failover of PostgreSQL under writes, on three hosts with btrfs pools.

Each host has a client that inserts rows through its own published port. The tests share one swarm,
and each leaves it complete.
"""

import json
import os
import select
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import psutil
import pytest

from swarmpy.daemon.lifecycle.processes import traffic_pids
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host
from tests.e2e.postgres_image import import_postgres, postgres_bin

pytestmark = pytest.mark.timeout(300)

DELAY_S = 20
STACK = f"""
services:
  db:
    image: postgres:test
    ports: ["5432:5432"]
    volumes: [data:/data]
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 60s}}
volumes:
  data:
    x-swarmpy:
      standby: {{every: 3s, failover: auto, failover_after: {DELAY_S}s, pool_size: 512m}}
"""
POD = f"""
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data
  annotations:
    swarmpy.io/standby: "{{every: 3s, failover: auto, failover_after: {DELAY_S}s, pool_size: 512m}}"
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 200Mi}}}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      containers:
        - name: db
          image: postgres:test
          volumeMounts: [{{name: data, mountPath: /data}}]
          readinessProbe: {{exec: {{command: [pg_isready, -h, 127.0.0.1]}}, periodSeconds: 1}}
      volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]
---
apiVersion: v1
kind: Service
metadata: {{name: db}}
spec: {{type: LoadBalancer, selector: {{app: db}}, ports: [{{port: 5432}}]}}
"""


@dataclass(frozen=True)
class Write:
    """An acknowledged insert."""

    key: str
    server: str
    """The time at which its server started."""
    at_s: float


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.volume_name = "shop_data"
        self.via = cluster.hosts[0]
        """A host that is up."""

    def volume(self) -> dict:
        result = self.cluster.swarmpy(
            self.via, "volume", "inspect", self.volume_name, "--format", "json", check=False
        )
        return {} if result.returncode else json.loads(result.stdout)["volume"]

    def is_armed(self) -> bool:
        status = self.volume().get("standby") or {}
        armed = (status.get("lease") or {}).get("armed_epoch")
        return bool(status.get("snapshot") and armed == status["epoch"])

    def pair(self) -> tuple[Host, Host]:
        """Wait until a failover is possible, and return the source and the standby."""
        until(lambda: self.cluster.all_ready(self.via), 60, "all nodes are ready")
        until(self.is_armed, 90, "the volume has a standby copy and a fence")
        volume, by_address = self.volume(), {host.address: host for host in self.cluster.hosts}
        nodes = self.cluster.json(self.via, "node", "ls")
        hosts = {node["id"]: by_address[node["status"]["address"]] for node in nodes}
        self.via = hosts[volume["standby"]["node_id"]]
        return hosts[volume["node_ids"][0]], self.via

    def sql(self, host: Host, statement: str) -> str:
        return host.exec(*_psql(host), "-c", statement, check=False).strip()

    def create_table(self) -> None:
        create = "create table if not exists log (key uuid); select 1"
        until(lambda: self.sql(self.via, create), 60, "the database accepts connections")

    @contextmanager
    def writing(self, *hosts: Host) -> Iterator[list[Write]]:
        writes, done = [], threading.Event()
        clients = [threading.Thread(target=_write, args=(host, writes, done)) for host in hosts]
        for client in clients:
            client.start()
        try:
            until(lambda: len(writes) > 10, 30, "the clients write")
            yield writes
        finally:
            done.set()
            for client in clients:
                client.join()

    def wait_for_failover(self, writes: list[Write]) -> None:
        """Check that the old server stopped before the new one started, and what was kept."""
        old = writes[0].server
        until(lambda: writes[-1].server != old, DELAY_S + 60, "the standby accepts writes")
        first = next(write for write in writes if write.server != old)
        move = self.volume()["move"]
        decided_s, snapshot_s = (
            int(move[key]) / 1000 for key in ("started_at_ms", "snapshot_at_ms")
        )
        print(f"service was restored {first.at_s - decided_s:.1f} s after the decision")
        assert max(write.at_s for write in writes if write.server == old) < decided_s
        required = {write.key for write in writes if write.at_s < snapshot_s}
        assert required
        assert required <= set(self.sql(self.via, "select key from log").split())

    def wait_for_snapshot(self) -> None:
        now_ms = time.time() * 1000

        def is_newer() -> bool:
            return int(self.volume()["standby"]["snapshot"]["taken_at_ms"]) > now_ms

        until(is_newer, 30, "the standby has the first writes")


def _psql(host: Host) -> list[str]:
    target = f"host={host.address} user=postgres connect_timeout=2 tcp_user_timeout=2000"
    return [str(postgres_bin() / "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", target]


def _write(host: Host, writes: list[Write], done: threading.Event) -> None:
    """Keep one connection for as long as it works."""
    insert = (
        "insert into log values (gen_random_uuid()) "
        "returning key, extract(epoch from pg_postmaster_start_time());\n"
    )
    while not done.wait(0.2):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        with (
            suppress(BrokenPipeError),
            subprocess.Popen(host.inside(*_psql(host)), bufsize=0, **pipes) as client,
        ):
            while not done.wait(0.05):
                client.stdin.write(insert.encode())
                if not select.select([client.stdout], [], [], 3)[0]:
                    break
                if not (line := client.stdout.readline().decode().strip()):
                    break
                writes.append(Write(*line.split("|"), time.time()))
            client.kill()


@pytest.fixture(scope="module")
def site(make_hosts, tmp_path_factory) -> Site:
    directory, hosts = tmp_path_factory.mktemp("auto"), make_hosts(3)
    import_postgres(hosts, directory)
    (directory / "shop.yaml").write_text(STACK)
    deploy = ("stack", "deploy", "-c", str(directory / "shop.yaml"), "shop")
    cluster = Cluster(hosts)
    cluster.init(hosts[0], "--hostname", hosts[0].name)
    refused = cluster.swarmpy(hosts[0], *deploy, check=False)
    assert refused.returncode
    assert "automatic failover needs 3 managers" in refused.stderr
    for host in hosts[1:]:
        cluster.join(host, "manager", "--hostname", host.name)
    cluster.swarmpy(hosts[0], *deploy)
    site = Site(cluster)
    site.create_table()
    return site


def watchdogs(host: Host) -> list[int]:
    processes = psutil.process_iter(["cmdline"])
    found = {one.pid for one in processes if "watchdog_main" in " ".join(one.info["cmdline"] or ())}
    return sorted(found.intersection(host.pids()))


def containers(host: Host) -> list[str]:
    return host.docker("ps", "-q", "--filter", "ancestor=postgres:test").split()


def test_a_partitioned_host_acknowledges_nothing_after_the_standby_takes_over(site: Site):
    source, standby = site.pair()
    with site.writing(source, standby) as writes:
        site.wait_for_snapshot()
        source.unplug()
        unplugged_s = time.time()
        site.wait_for_failover(writes)
    old = writes[0].server
    assert any(one.server == old and one.at_s > unplugged_s + 1 for one in writes), "it went on"
    assert not containers(source)
    source.plug()


def test_a_dead_engine_loses_no_write_and_stops_no_container(site: Site):
    source, standby = site.pair()
    (container,) = containers(source)
    pid = int(source.docker("inspect", "--format", "{{.State.Pid}}", container))

    def obstacle() -> str:
        return site.volume()["standby"]["lease"].get("error", "")

    with site.writing(standby) as writes:
        source.stop_engine()  # with live-restore
        until(lambda: "may still run" in obstacle(), DELAY_S + 60, "the container is left alone")
        os.kill(pid, signal.SIGKILL)
        until(lambda: writes[-1].server != writes[0].server, DELAY_S + 90, "the standby serves")
    assert {one.key for one in writes} <= set(site.sql(standby, "select key from log").split())
    source.start_engine()
    assert site.pair()[0] == standby
    assert not containers(source)


def test_the_site_returns_after_a_power_loss(site: Site):
    source, standby = site.pair()
    with site.writing(standby) as writes:
        site.wait_for_snapshot()
        source.power_off()
        site.wait_for_failover(writes)
    source.power_on()
    site.cluster.start_node(source)
    assert site.pair()[0] == standby
    assert not containers(source)


def test_the_kernel_alone_fences_a_host_whose_daemon_and_watchdog_are_frozen(site: Site):
    source, standby = site.pair()
    with site.writing(source, standby) as writes:
        site.wait_for_snapshot()
        traffic = traffic_pids(site.cluster.state_dir(source))  # it would replace the daemon
        frozen = [*traffic, *site.cluster.node_pids(source), *watchdogs(source)]
        assert watchdogs(source)
        for pid in frozen:
            os.kill(pid, signal.SIGSTOP)
        try:
            site.wait_for_failover(writes)
            assert containers(source)
        finally:
            for pid in frozen:
                os.kill(pid, signal.SIGCONT)
        thawed_s = time.time()
        assert site.pair()[0] == standby
    assert not [one for one in writes if one.server == writes[0].server and one.at_s > thawed_s]
    until(lambda: not containers(source) and not watchdogs(source), 30, "the old host is clean")


def test_neither_a_restart_nor_lost_quorum_stops_the_database(site: Site):
    source, standby = site.pair()
    cluster, before = site.cluster, containers(source)
    (third,) = set(cluster.hosts) - {source, standby}
    with site.writing(source) as writes:
        cluster.swarmpy(source, "restart", "--state-dir", str(cluster.state_dir(source)))
        until(lambda: cluster.all_ready(standby), 30, "the node is back")
        cluster.kill_node(third)
        # The other two stay connected, but not as managers.
        rule = "add table inet test; add chain inet test in { type filter hook input priority 0; }"
        for host in (source, standby):
            host.exec("nft", f"{rule}; add rule inet test in tcp dport 2377 drop")
            host.exec("nft", "add rule inet test in tcp sport 2377 drop")
        until_s = time.time() + DELAY_S + 10
        until(lambda: writes[-1].at_s > until_s, DELAY_S + 20, "the writes go on")
        assert not site.volume(), "there is no quorum"
        for host in (source, standby):
            host.exec("nft", "delete table inet test")
        cluster.start_node(third)
        assert site.pair() == (source, standby)
    assert containers(source) == before
    assert len({write.server for write in writes}) == 1


def test_a_pod_with_a_claim_is_fenced_and_fails_over_too(site: Site):
    site.cluster.swarmpy(site.via, "stack", "rm", "shop")
    site.cluster.swarmpy(site.via, "apply", "-n", "pods", "-f", "-", stdin=POD)
    site.volume_name = "pods_data"
    site.create_table()
    test_a_partitioned_host_acknowledges_nothing_after_the_standby_takes_over(site)
