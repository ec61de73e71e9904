"""Sets up three managers on test hosts, with tasks that serve their own start time."""

import contextlib
import json
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from bench.network.prober import ProbeTarget
from bench.replicas import bench_engine
from tests.e2e import hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import FABRIC, Host, run

IMAGE: Final = "swarmpy/hello:1"
SERVE: Final = (
    "mkdir /tmp/www; cut -d' ' -f1 /proc/uptime >/tmp/www/index.html;"
    "exec httpd -f -p 80 -h /tmp/www"
)
VIRTUAL, PUBLISHED = "virtual address", "published port"


@dataclass(frozen=True, slots=True)
class ServiceGroup:
    """One service for each node."""

    name: str
    published: int
    """Base port; the node's number is added to it."""
    target: int


ON, OFF = ServiceGroup("on", 8100, 80), ServiceGroup("off", 8110, 81)


@contextlib.contextmanager
def three_hosts() -> Iterator[Cluster]:
    """Yield a swarm that runs the stack "t"."""
    with tempfile.TemporaryDirectory() as root:
        image = f"{root}/image.tar"
        with bench_engine() as engine:
            run("docker", "-H", engine, "save", "-o", image, IMAGE)
        try:
            cluster = Cluster(hosts.up(3, [image]))
            first, *others = cluster.hosts
            cluster.init(first)
            for host in others:
                cluster.join(host, "manager")
            until(lambda: cluster.all_ready(first), 30, "three nodes are ready")
            nodes = {
                one["status"]["address"]: one["id"] for one in cluster.json(first, "node", "ls")
            }
            file = Path(root) / "stack.json"
            file.write_text(json.dumps(_stack([nodes[host.address] for host in cluster.hosts])))
            cluster.swarmpy(first, "stack", "deploy", "-c", str(file), "t")
            yield cluster
        finally:
            hosts.down()


def _stack(node_ids: Sequence[str]) -> dict[str, Any]:
    """Return a stack with a global client service and two services for each node N.

    `onN` serves on node N when scaled up. `offN` runs on the other nodes and refuses all
    connections, which uses no CPU.
    """
    common = {"image": IMAGE, "networks": ["wide"], "stop_grace_period": "0s"}
    idle = {**common, "command": ["sleep", "86400"]}
    serving = {**common, "entrypoint": ["sh", "-c", SERVE]}
    services = {"ask": {**idle, "deploy": {"mode": "global"}}}
    for number, node_id in enumerate(node_ids, 1):
        services[f"on{number}"] = {
            **serving,
            "ports": [f"{ON.published + number}:{ON.target}"],
            "deploy": {"replicas": 0, "placement": {"constraints": [f"node.id=={node_id}"]}},
        }
        services[f"off{number}"] = {
            **idle,
            "ports": [f"{OFF.published + number}:{OFF.target}"],
            "deploy": {"mode": "global", "placement": {"constraints": [f"node.id!={node_id}"]}},
        }
    return {"services": services, "networks": {"wide": {"driver": "overlay"}}}


def probe_targets(
    cluster: Cluster, kind: ServiceGroup, number: int, clients: Iterable[Host]
) -> list[ProbeTarget]:
    """Return a service's probe targets on each host: from a container and from outside."""
    argv = ("service", "inspect", f"t_{kind.name}{number}", "--format", "json")
    shown = cluster.swarmpy(cluster.hosts[0], *argv)
    (virtual,) = json.loads(shown.stdout)["virtual_addresses"]
    found = []
    for host in clients:
        (container,) = host.docker("ps", "-q", "--filter", "label=swarmpy.service=t_ask").split()
        pid = host.docker("inspect", "-f", "{{.State.Pid}}", container).strip()
        outside = f"/run/netns/{FABRIC}"
        found += [
            ProbeTarget(host.name, VIRTUAL, f"/proc/{pid}/ns/net", virtual["address"], kind.target),
            ProbeTarget(host.name, PUBLISHED, outside, host.address, kind.published + number),
        ]
    return found


def restart_host(cluster: Cluster, host: Host, witness: Host) -> None:
    """Power a host on and wait until `witness` reports it and its tasks as running."""
    host.power_on()
    cluster.start_node(host)
    until(lambda: cluster.all_ready(witness), 60, "the node is back")
    for name, count in (("ask", 3), ("off1", 2), ("off2", 2), ("off3", 2)):
        until(lambda: len(cluster.running_on(witness, f"t_{name}")) == count, 60, f"{name} runs")  # noqa: B023
