"""A Service without a selector reaches a server outside the swarm, with two data planes."""

import json
import subprocess
import sys

import pytest

from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, NET, run

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(330)]

SERVER = f"{NET}.1"
IN_FABRIC = ("nsenter", f"--net=/run/netns/{FABRIC}")
OBJECTS = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: client}
spec:
  selector: {matchLabels: {app: client}}
  template:
    metadata: {labels: {app: client}}
    spec:
      containers: [{name: main, image: "swarmpy/hello:1", command: [sleep, "3600"]}]
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: db}
spec: {defaultBackend: {service: {name: db, port: {number: 80}}}}
"""


def endpoints(name, address):
    subset = {"addresses": [{"ip": address, "hostname": "first"}], "ports": [{"port": 8099}]}
    return json.dumps(
        {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": name}, "subsets": [subset]}
    )


def responses(host):
    """Return the responses by VIP, headless name, node port and route."""
    pod = host.docker("ps", "-q", "--filter", "ancestor=swarmpy/hello:1").split()[0]
    inside = ("exec", pod, "timeout", "2", "wget", "-qO-")
    outside = (*IN_FABRIC, "curl", "-sf", "--max-time", "2")
    return [
        *(
            host.docker(*inside, f"http://{name}/", check=False).strip()
            for name in ("db", "first.peers.shop.svc.cluster.local:8099")
        ),
        *(
            run(*outside, f"http://{host.address}:{port}/", check=False).strip()
            for port in (30080, 80)
        ),
    ]


def test_an_external_server_is_reached_and_a_node_is_not(make_hosts, tmp_path):
    cluster = Cluster(make_hosts(2))
    first, second = cluster.hosts
    cluster.init(first)
    cluster.join(second, "worker", "--data-plane", "mesh")
    secondary = f"{NET}.77"
    first.exec("ip", "addr", "add", f"{secondary}/24", "dev", "eth0")
    first.exec("iptables", "-P", "FORWARD", "DROP")
    (tmp_path / "index.html").write_text("outside")

    def apply(*texts):
        text = "\n---\n".join(texts)
        return cluster.swarmpy(first, "apply", "-n", "shop", "-f", "-", stdin=text).stderr

    command = [
        *IN_FABRIC,
        sys.executable,
        "-m",
        "http.server",
        "-b",
        SERVER,
        "-d",
        tmp_path,
        "8099",
    ]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            apply(OBJECTS, endpoints("db", SERVER), endpoints("peers", SERVER))
            until(lambda: len(cluster.running_on(first, "shop_client")) == 2, 90, "the pods run")
            for host in cluster.hosts:
                until(lambda h=host: responses(h) == ["outside"] * 4, 40, f"{host.name} reaches it")
        finally:
            server.kill()

    def is_reported():
        return secondary in cluster.swarmpy(first, "node", "ls", "--format", "json").stdout

    until(is_reported, 90, "the node reports its second address")
    # The last one is on the second host's default engine bridge.
    for address in (second.address, secondary, "10.98.2.2"):
        assert f"{address} gets no traffic" in " ".join(apply(endpoints("db", address)).split())
