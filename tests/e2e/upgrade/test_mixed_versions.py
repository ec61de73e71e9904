"""A rolling upgrade from the release: old and new nodes replicate and serve at each step."""

import itertools

import pytest

from tests.e2e.cluster import until
from tests.release.checkout import release_tree
from tests.release.mixed_cluster import WAIT_S, MixedCluster, containers

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

STACK = """
services:
  web:
    image: swarmpy/hello:1
    ports: ["8080:80"]
    networks: [front]
    stop_grace_period: 1s
    x-swarmpy: {ingress: {host: shop.example}}
    deploy: {mode: global}
networks:
  front: {driver: overlay}  # encrypted, so traffic between nodes uses the tunnel
"""
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: idle}
spec:
  replicas: 0
  selector: {matchLabels: {app: idle}}
  template:
    metadata: {labels: {app: idle}}
    spec: {containers: [{name: web, image: "swarmpy/hello:1"}]}
"""
LEASE = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lock}}"
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def cluster(make_hosts, tmp_path_factory):
    """Three managers and a worker of the release, each with one task."""
    release_tree()
    cluster = MixedCluster(make_hosts(4))
    first, second, third, worker = cluster.hosts
    cluster.init(first)
    cluster.join(second, "manager")
    cluster.join(third, "manager")
    cluster.join(worker, "worker")
    until(lambda: cluster.all_ready(first), WAIT_S, "four nodes are ready")
    file = tmp_path_factory.mktemp("mixed") / "stack.yaml"
    file.write_text(STACK)
    cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "shop")
    # The tests stop and start daemons, which must not be declared down meanwhile.
    cluster.swarmpy(first, "cluster", "update", "--dispatcher-heartbeat", "60s")
    return cluster


@pytest.fixture(scope="module")
def first_containers(cluster):
    return {host: containers(host) for host in cluster.hosts}


def nodes(cluster):
    result = cluster.swarmpy(cluster.hosts[1], "node", "ls", check=False)
    return cluster.json(cluster.hosts[1], "node", "ls") if result.returncode == 0 else []


def is_healthy(cluster):
    """Every node is ready, alive in gossip, and described by the version that it should run."""
    found = nodes(cluster)
    upgraded = {node["status"]["address"] for node in found if node["description"].get("protocols")}
    return (
        len(found) == len(cluster.hosts)
        and upgraded == {host.address for host in cluster.upgraded}
        and all(node["status"]["state"] == "ready" for node in found)
        and all((node["gossip"] or {}).get("state") == "alive" for node in found)
    )


def check_replication(cluster, managers):
    """Write through each manager and read through each."""
    written = set()
    for host in managers:
        with cluster.client(host) as client:
            for _ in range(20):
                written.add(client.create_config(f"config-{next(NUMBERS)}", b"x").id)
    for host in managers:
        assert written <= {row.id for row in cluster.rows(host).config}


def check_traffic(cluster):
    """Every task reaches every other one, and every node serves the port and the route."""
    tasks = cluster.json(cluster.hosts[1], "service", "ps", "shop_web")
    addresses = [task["addresses"][0]["address"].partition("/")[0] for task in tasks]
    assert len(addresses) == len(cluster.hosts)
    script = " && ".join(f"timeout 5 wget -qO- http://{one}/" for one in addresses)

    def serves(host):
        [container] = host.docker("ps", "-q", "-f", "label=swarmpy.service=shop_web").split()
        pages = host.docker("exec", container, "sh", "-c", script, check=False)
        request = ("-H", "Host: shop.example", f"http://{host.address}/")
        return (
            pages.count("hello from") == len(addresses)
            and "hello from" in cluster.get(host, 8080)
            and "hello from" in host.exec("curl", "-sf", "-m", "5", *request, check=False)
        )

    for host in cluster.hosts:
        until(lambda host=host: serves(host), WAIT_S, f"{host.name} serves")


def check_agents(cluster):
    """Every agent receives a new task, reports it, and sends its log."""
    host, name = cluster.hosts[1], f"job-{next(NUMBERS)}"
    job = ("--name", name, "--mode", "global-job", "swarmpy/hello:1", "echo", "finished")
    cluster.swarmpy(host, "service", "create", *job)
    assert cluster.swarmpy(host, "service", "logs", name).stdout.count("finished") == 4


def check_swarm(cluster, first_containers):
    until(lambda: is_healthy(cluster), WAIT_S, "all nodes are healthy")
    check_replication(cluster, cluster.hosts[:3])
    check_traffic(cluster)
    check_agents(cluster)
    assert {host: containers(host) for host in cluster.hosts} == first_containers


def check_kubernetes_writes(cluster, name):
    """Kinds that the release knows are applied natively, and other kinds are refused."""
    released, upgraded = cluster.hosts[:2]
    cluster.swarmpy(released, "apply", "-f", "-", stdin=DEPLOYMENT)
    assert "unchanged" in cluster.swarmpy(upgraded, "apply", "-f", "-", stdin=DEPLOYMENT).stdout
    cluster.swarmpy(upgraded, "kubectl", "create", "configmap", name, "--from-literal", "key=value")
    for host in (released, upgraded):
        assert name in cluster.swarmpy(host, "kubectl", "get", "configmaps").stdout
    refused = cluster.swarmpy(upgraded, "apply", "-f", "-", stdin=LEASE, check=False)
    assert refused.returncode == 1
    assert "cannot write Kubernetes objects" in refused.stderr
    assert "docs/operations/upgrades.md" in refused.stderr
    assert not cluster.rows(upgraded).kubernetes_object


def make_leader(cluster, wanted):
    """Restart whichever other manager leads, until a manager in `wanted` does."""
    for _ in range(12):
        leader = cluster.leader(cluster.hosts[1])
        if leader in wanted:
            return
        cluster.stop(leader)
        cluster.start(leader)
        until(lambda: is_healthy(cluster), WAIT_S, "all nodes are healthy")
    raise AssertionError(f"none of {wanted} became the leader")


def test_a_released_leader_leads_a_new_manager(cluster, first_containers):
    first, second, third, _ = cluster.hosts
    cluster.upgrade(second)
    until(lambda: is_healthy(cluster), WAIT_S, "all nodes are healthy")
    make_leader(cluster, {first, third})
    check_swarm(cluster, first_containers)
    check_kubernetes_writes(cluster, "old-leader")


def test_a_quorum_of_one_released_and_one_new_manager_commits_writes(cluster):
    first, second, third, _ = cluster.hosts
    follower = third if cluster.leader(second) == first else first
    cluster.stop(follower)
    check_replication(cluster, [host for host in (first, second, third) if host != follower])
    cluster.start(follower)


def test_a_new_leader_leads_a_released_manager_and_worker(cluster, first_containers):
    _, second, third, _ = cluster.hosts
    cluster.upgrade(third)
    until(lambda: is_healthy(cluster), WAIT_S, "all nodes are healthy")
    make_leader(cluster, {second, third})
    check_swarm(cluster, first_containers)
    check_kubernetes_writes(cluster, "new-leader")


def test_a_new_leader_commits_writes_with_a_released_follower_alone(cluster):
    first, second, third, _ = cluster.hosts
    follower = third if cluster.leader(second) == second else second
    cluster.stop(follower)
    check_replication(cluster, [host for host in (first, second, third) if host != follower])
    cluster.start(follower)


def test_the_upgrade_ends_with_no_container_restarted(cluster, first_containers):
    first, _, _, worker = cluster.hosts
    cluster.upgrade(first)
    cluster.upgrade(worker)
    check_swarm(cluster, first_containers)
    cluster.swarmpy(first, "apply", "-f", "-", stdin=LEASE)

    def stored():
        return {row.name for row in cluster.rows(first).kubernetes_object}

    until(
        lambda: stored() == {"old-leader", "new-leader", "idle", "lock"}, WAIT_S, "all are stored"
    )
