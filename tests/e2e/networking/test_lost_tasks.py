"""Connections to a lost host are reset when their task is replaced, and only then."""

import select
import socket
from contextlib import ExitStack

import pytest

from swarmpy.dataplane.overlay.namespace import inside
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC_FILE, down

pytestmark = pytest.mark.timeout(600)

WAIT_S = 90
PUBLISHED = {"web": 8001, "db": 8002}
STACK = """
x-app: &app
  image: swarmpy/hello:1
  pull_policy: never
  restart: always
  stop_grace_period: 0s
  command: nc -ll -p 5000 -e sh -c 'while read x; do [ "$$x" = ping ] && echo pong; done'
  deploy: {placement: {constraints: [node.labels.pool == yes]}}
services:
  web: {<<: *app, ports: ["8001:5000"], x-swarmpy: {ingress: {host: web.example, port: 5000}}}
  db: {<<: *app, ports: ["8002:5000"], volumes: [data:/data]}
  client: {<<: *app, deploy: {mode: global}}
volumes:
  data:
"""


def answers(sock: socket.socket) -> bool:
    sock.sendall(b"ping\n")
    return sock.recv(100) == b"pong\n"


def assert_reset(sockets) -> None:
    for path, sock in sockets.items():
        print(path)  # shown when it fails
        with pytest.raises(ConnectionError):
            sock.recv(100)


@pytest.mark.parametrize("plane", ["nftables", "mesh"])
def test_an_outage_resets_only_the_connections_of_replaced_tasks(make_hosts, tmp_path, plane):
    down()  # the hosts of the previous case
    host, lost = hosts = make_hosts(2)
    cluster = Cluster(hosts)
    cluster.init(host, "--hostname", host.name, "--data-plane", plane)
    cluster.join(lost, "worker", "--hostname", lost.name, "--data-plane", plane)
    until(lambda: cluster.all_ready(host), WAIT_S, "both nodes are ready")
    cluster.swarmpy(host, "node", "update", lost.name, "--label-add", "pool=yes")
    (tmp_path / "stack.yaml").write_text(STACK)
    cluster.swarmpy(host, "stack", "deploy", "-c", str(tmp_path / "stack.yaml"), "s")
    container = host.docker("ps", "-qf", "label=swarmpy.service=s_client").strip()
    client = f"/proc/{int(host.docker('inspect', '-f', '{{.State.Pid}}', container))}/ns/net"

    def connect(namespace: str, address: str, port: int) -> socket.socket:
        with inside(namespace):
            return stack.enter_context(socket.create_connection((address, port), WAIT_S))

    def clients_of(name: str) -> dict[str, socket.socket]:
        service = cluster.json(host, "service", "inspect", f"s_{name}")
        tasks = cluster.json(host, "service", "ps", f"s_{name}")
        [task] = (one for one in tasks if one["desired_state"] == "running")
        paths = {
            "VIP": (client, service["virtual_addresses"][0]["address"], 5000),
            "task": (client, task["addresses"][0]["address"].partition("/")[0], 5000),
            "published port": (FABRIC_FILE, host.address, PUBLISHED[name]),
        }
        found = {}
        for path, target in paths.items():  # one at a time, because nc has a short backlog
            found[path] = connect(*target)
            assert answers(found[path]), path
        return found

    with ExitStack() as stack:
        web, db = clients_of("web"), clients_of("db")
        request = connect(FABRIC_FILE, host.address, 80)
        request.sendall(b"POST / HTTP/1.1\r\nHost: web.example\r\nContent-Length: 1\r\n\r\n.")

        lost.unplug()
        until(lambda: cluster.node_states(host)[lost.address] == "down", WAIT_S, "the node is down")
        assert not select.select([*web.values(), *db.values()], [], [], 5)[0]
        cluster.swarmpy(host, "node", "update", host.name, "--label-add", "pool=yes")
        assert_reset(web)
        assert request.recv(100).startswith(b"HTTP/1.1 502")
        web = clients_of("web")

        lost.plug()
        until(lambda: cluster.all_ready(host), WAIT_S, "the node has returned")
        assert all(map(answers, db.values()))

        # After a power cut, the task with the volume starts again on its own node.
        until(lambda: lost.power_off() or not lost.pids(), WAIT_S, "the host is off")
        lost.reset_kernel_state()
        lost.start_engine()
        cluster.start_node(lost, DOCKER_HOST=lost.docker_host)
        assert_reset(db)
        assert all(map(answers, web.values()))
