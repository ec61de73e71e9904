"""Rounds, a rebuilt standby and a returning source, with real btrfs on three hosts."""

import pytest

from swarmpy import SyncClient
from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

TIMEOUT_S = 60
STACK = """
services:
  db:
    image: counter:1
    entrypoint: [sh, -c]
    command:
      - |
        test -f /data/blob || dd if=/dev/urandom of=/data/blob bs=1M count=20
        while :; do echo x >> /data/lines; echo x >> /log/lines; sleep 0.005; done
    stop_grace_period: 1s
    volumes: ["data:/data", "log:/log"]
volumes:
  data: {x-swarmpy: {standby: {every: 2s, pool_size: 256m}}}
  log: {x-swarmpy: {standby: {every: 1h, pool_size: 256m}}}
"""


class Site:
    """A manager that runs no tasks at first, and two workers."""

    def __init__(self, hosts):
        self.cluster, self.manager = Cluster(hosts), hosts[0]

    def swarmpy(self, *argv, check=True):
        return self.cluster.swarmpy(self.manager, *argv, check=check)

    def connect(self):
        return SyncClient.connect(f"unix://{self.cluster.state_dir(self.manager)}/swarmpy.sock")

    def volume(self, name="shop_data"):
        with self.connect() as client:
            return client.volume(name).volume

    def host(self, node_id):
        with self.connect() as client:
            address = next(n.status.address for n in client.nodes().nodes if n.id == node_id)
        return next(host for host in self.cluster.hosts if host.address == address)

    def next_snapshot(self):
        before = self.volume().standby.snapshot.id
        until(lambda: self.volume().standby.snapshot.id not in {"", before}, TIMEOUT_S, "a round")
        return self.volume().standby

    def find(self, host, pattern):
        return host.exec("find", str(host.root), "-path", pattern, check=False).split()

    def line_counts(self, status):
        """Return the lines of both volumes in a snapshot, or fewer if it is being removed."""
        host = self.host(status.node_id)
        paths = self.find(host, f"*/{status.snapshot.id}/*/lines")
        return [host.exec("cat", path, check=False).count("x") for path in paths]

    def set_availability(self, node_id, value):
        self.swarmpy("node", "update", node_id, "--availability", value)


def execute(host, container, *argv):
    """Run a command. The engine refuses that while a round pauses the container for a snapshot."""
    for _ in range(10):
        try:
            return host.docker("exec", container, *argv)
        except RuntimeError as error:
            if "is paused" not in str(error):
                raise
    raise AssertionError(f"{container} stays paused")


@pytest.fixture(scope="module")
def site(make_hosts, tmp_path_factory):
    site, file = Site(make_hosts(3)), tmp_path_factory.mktemp("rounds") / "stack.yml"
    site.cluster.init(site.manager)
    site.set_availability(site.cluster.json(site.manager, "node", "ls")[0]["id"], "pause")
    for worker in site.cluster.hosts[1:]:
        site.cluster.join(worker, "worker")
    container = site.manager.docker("create", "swarmpy/hello:1").strip()
    site.manager.docker("commit", container, "counter:1")
    site.swarmpy("image", "push", "counter:1", "-n", "shop")
    file.write_text(STACK)
    site.swarmpy("stack", "deploy", "-c", str(file), "shop")
    until(lambda: len(site.line_counts(site.next_snapshot())) == 2, TIMEOUT_S, "the data is copied")
    return site


def test_rounds_send_only_changes_and_show_both_volumes_at_one_instant(site):
    site.next_snapshot()
    checked = []

    def check_a_snapshot():
        status = site.next_snapshot()
        assert status.snapshot.sent_bytes < 1 << 20
        counts = site.line_counts(status)
        if len(counts) == 2 and all(counts):
            checked.append(counts)
        return len(checked) == 5

    until(check_a_snapshot, TIMEOUT_S, "five snapshots are read")
    assert [counts for counts in checked if max(counts) - min(counts) > 1] == []
    assert checked[-1] > checked[0]
    standby = site.host(site.volume().standby.node_id)
    until(lambda: "swarmpy.invalid/shop" in standby.docker("images"), TIMEOUT_S, "it has the image")
    assert site.swarmpy("status").returncode == 0


@pytest.mark.parametrize("victim", ["source", "standby"])
def test_a_daemon_that_is_killed_in_a_transfer_leaves_the_stored_snapshot_whole(site, victim):
    volume = site.volume()
    source, standby = site.host(volume.node_ids[0]), site.host(volume.standby.node_id)
    [container] = source.docker("ps", "--quiet").split()
    name, host = f"new-{victim}", source if victim == "source" else standby
    slow = ("dev", "eth0", "root", "tbf", "rate", "40mbit", "burst", "64kb", "latency", "50ms")
    source.exec("tc", "qdisc", "add", *slow)
    try:
        execute(source, container, "cp", "/data/blob", "/data/partial")
        execute(source, container, "mv", "/data/partial", f"/data/{name}")
        arriving = lambda: site.find(standby, f"*/{name}") + site.find(standby, "*/partial")  # noqa: E731
        until(arriving, TIMEOUT_S, "the transfer has begun")
        site.cluster.kill_node(host)
    finally:
        source.exec("tc", "qdisc", "del", "dev", "eth0", "root")
    status = site.volume().standby
    assert site.find(standby, f"*/{status.snapshot.id}/*/{name}") == []
    assert len(site.line_counts(status)) == 2

    site.cluster.start_node(host)
    site.next_snapshot()
    execute(source, container, "cmp", "/data/blob", f"/data/{name}")
    expected = execute(source, container, "md5sum", "/data/blob").split()[0]
    sums = ("find", str(standby.root), "-name", name, "-exec", "md5sum", "{}", "+")
    until(lambda: expected in standby.exec(*sums, check=False), TIMEOUT_S, "the file has arrived")


def test_a_drained_standby_is_rebuilt_elsewhere_and_then_removes_its_pools(site):
    old_id = site.volume().standby.node_id
    nodes = site.cluster.json(site.manager, "node", "ls")
    manager_id = next(node["id"] for node in nodes if node["leader"])
    assert site.find(site.host(old_id), "*/blob")
    site.set_availability(manager_id, "active")
    site.set_availability(old_id, "drain")
    until(lambda: site.volume().standby.node_id == manager_id, TIMEOUT_S, "the standby changes")
    until(lambda: old_id not in site.volume().standby.pool_node_ids, TIMEOUT_S, "it is released")
    assert site.find(site.host(old_id), f"*{site.volume().id}*") == []


def test_a_returning_source_keeps_its_diverged_copy_and_becomes_the_standby(site):
    former_id = site.volume().node_ids[0]
    former = site.host(former_id)
    former.power_off()
    until(lambda: "is down" in site.volume().standby.error, TIMEOUT_S, "the source is down")
    [promoted, _] = sorted(site.line_counts(site.volume().standby))
    site.swarmpy("volume", "failover", "--force", "shop_data")
    former.power_on()
    site.cluster.start_node(former)
    until(lambda: site.volume().standby.snapshot.id, TIMEOUT_S, "there is a standby again")

    status = site.volume().standby
    [copy] = status.diverged
    assert (status.node_id, list(site.volume().candidate_node_ids)) == (former_id, [])
    assert former.exec("cat", f"{copy.path}/lines").count("x") >= promoted
    assert copy.path in site.swarmpy("status", check=False).stdout
    assert former.docker("ps", "--quiet") == ""

    for name in ("shop_data", "shop_log"):
        assert "removing the diverged copy" in site.swarmpy("volume", "prune-diverged", name).stdout
    until(lambda: not site.swarmpy("status", check=False).returncode, TIMEOUT_S, "it is healthy")
    until(lambda: not site.volume().standby.diverged, TIMEOUT_S, "the copy is removed")
    assert site.find(former, f"{copy.path}*") == []


def test_removing_the_stack_with_its_volumes_removes_every_pool(site):
    ids = [site.volume(name).id for name in ("shop_data", "shop_log")]
    site.swarmpy("stack", "rm", "--volumes", "shop")
    until(lambda: not site.cluster.json(site.manager, "volume", "ls"), TIMEOUT_S, "they are gone")
    assert [site.find(host, f"*{id_}*") for host in site.cluster.hosts for id_ in ids] == [[]] * 6
