"""A worker boots while the only manager is off, and another worker knows what it has missed."""

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

WAIT_S = 120
STACK = """
services:
  web:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    entrypoint: [httpd, -f, -p, "80", -h, /run/secrets]
    ports: ["8080:80"]
    secrets: [{source: page, target: index.html}]
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == h2]}}
  moved:
    image: swarmpy/hello:1
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.role == worker]}}
secrets: {page: {file: page}}
volumes: {data: {}}
"""
POD = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: pod}
spec:
  selector: {matchLabels: {app: pod}}
  template:
    metadata: {labels: {app: pod}}
    spec:
      nodeSelector: {kubernetes.io/hostname: h2}
      terminationGracePeriodSeconds: 1
      volumes: [{name: www, emptyDir: {medium: Memory}}]
      initContainers:
        - name: fill
          image: swarmpy/hello:1
          command: [sh, -c, "echo initialized >/site/index.html"]
          volumeMounts: &mounts [{name: www, mountPath: /site}]
      containers:
        - name: web
          image: swarmpy/hello:1
          command: [httpd, -f, -p, "80", -h, /site]
          ports: [{containerPort: 80, hostPort: 8081}]
          volumeMounts: *mounts
"""


def boot(cluster, host):
    host.reset_kernel_state()
    host.start_engine(WAIT_S)
    cluster.start_node(host, DOCKER_HOST=host.docker_host)


def test_it_starts_its_tasks_and_pods_except_the_one_that_was_replaced(make_hosts, tmp_path):
    manager, worker, peer = hosts = make_hosts(3)
    cluster = Cluster(hosts)
    cluster.init(manager, "--hostname", "h1")
    cluster.join(worker, "worker", "--hostname", "h2")
    for name, text in {"shop.yaml": STACK, "pod.yaml": POD, "page": "secret page"}.items():
        (tmp_path / name).write_text(text)
    cluster.swarmpy(manager, "stack", "deploy", "-c", str(tmp_path / "shop.yaml"), "shop")
    cluster.swarmpy(manager, "apply", "-f", str(tmp_path / "pod.yaml"))
    cluster.join(peer, "worker", "--hostname", "h3")

    def serves():
        pages = cluster.get(peer, 8080).strip(), cluster.get(worker, 8081).strip()
        return pages == ("secret page", "initialized")

    until(serves, WAIT_S, "the service and the pod respond")
    until(lambda: worker.power_off() or not worker.pids(), WAIT_S, "the worker is off")
    until(lambda: cluster.running_on(manager, "shop_moved") == [peer.address], WAIT_S, "it moves")
    manager.power_off()
    boot(cluster, worker)
    until(serves, WAIT_S, "they respond without a leader")
    assert not worker.docker("ps", "-qf", "label=swarmpy.service=shop_moved")
    state_dir = ("--state-dir", str(cluster.state_dir(worker)))
    status = cluster.swarmpy(worker, "status", *state_dir, check=False)
    assert "shop_moved: another node knows" in " ".join(status.stdout.split())

    running = worker.docker("ps", "-q")
    boot(cluster, manager)
    until(lambda: cluster.swarmpy(worker, "status", check=False).returncode == 0, WAIT_S, "ready")
    until(lambda: cluster.swarmpy(manager, "status", check=False).returncode == 0, WAIT_S, "quiet")
    assert worker.docker("ps", "-q") == running
    assert serves()
