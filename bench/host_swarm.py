"""The swarm of test hosts on which several benchmarks run, and the volume benchmarks' options."""

import argparse
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.replicas import IMAGE, bench_engine
from swarmpy import SyncClient
from tests.e2e import hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import run


def parse_arguments(description: str | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--quick", action="store_true", help="use less data")
    parser.add_argument("--rounds", type=int, default=3)
    return parser.parse_args()


@contextmanager
def host_swarm(workers: int) -> Iterator[tuple[Cluster, SyncClient, Path]]:
    """Yield a swarm with one manager, a client of that manager, and a temporary directory."""
    with tempfile.TemporaryDirectory() as root:
        image = f"{root}/image.tar"
        with bench_engine() as engine:
            run("docker", "-H", engine, "save", "-o", image, IMAGE)
        try:
            cluster = Cluster(hosts.up(1 + workers, [image]))
            manager, *others = cluster.hosts
            cluster.init(manager)
            for host in others:
                cluster.join(host, "worker")
            until(lambda: cluster.all_ready(manager), 60, "all nodes are ready")
            with SyncClient.connect(f"unix://{cluster.state_dir(manager)}/swarmpy.sock") as client:
                yield cluster, client, Path(root)
        finally:
            hosts.down()
