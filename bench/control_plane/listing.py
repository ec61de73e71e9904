"""Measures listings and watches of many pods beside kube-apiserver, and the leader's delay.

    python -m bench.control_plane.listing [--agents 100] [--tasks 1000 10000]

Needs kubectl, on PATH or in SWARMPY_TEST_KUBECTL. For the comparison, SWARMPY_TEST_KUBE_APISERVER
names kube-apiserver, with etcd beside it; it gets a copy of each pod.

A cold request is the first one for pods, which on a manager builds their history. kube-apiserver
has filled its cache while the pods were created. The time of a warm request is a median.

During each of the last steps a client commits a small write every 50 ms. A write passes through the
event loop that handles heartbeats, and through Raft, so the slowest one is an upper bound on the
delay of both.
"""

import argparse
import asyncio
import itertools
import os
import sys
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from statistics import median

from bench.control_plane.cluster import TIMEOUT_S, Cluster, cluster, service
from bench.process_usage import rss_mb, timed
from bench.report import row, title
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.resource import ResourcePath, fetch_snapshot
from tests.kubernetes.reference.client import MERGE, Server
from tests.kubernetes.reference.servers import reference_server

KUBECTL = os.environ.get("SWARMPY_TEST_KUBECTL", "kubectl")
KUBE_APISERVER = os.environ.get("SWARMPY_TEST_KUBE_APISERVER", "")
SWARMPY = Path(sys.executable).with_name("swarmpy")
PODS = "/api/v1/pods"
WARM_RUNS = 3
COPYING_THREADS = 8
WRITE_INTERVAL_S = 0.05
WATCHED_CHANGES = 10
_numbers = itertools.count()


def environment_of(server: Server) -> dict[str, str]:
    cache = server.kubeconfig.with_name("cache")
    return os.environ | {"KUBECONFIG": str(server.kubeconfig), "KUBECACHEDIR": str(cache)}


def get_pods_s(server: Server) -> float:
    return timed([KUBECTL, "get", "pods", "-A"], environment_of(server)).wall_s


def watch_s(server: Server, pod_count: int) -> float:
    """Return the time until a watch has delivered all existing pods."""
    began_s = time.monotonic()
    with server.watching(PODS, "resourceVersion=0") as events:
        added = sum(event["type"] == "ADDED" for event in itertools.islice(events, pod_count))
        assert added == pod_count, f"{server.name} ended the watch"
        return time.monotonic() - began_s


def kubectl_watch_s(server: Server, pod_count: int) -> float:
    """Return the time until `kubectl get --watch` has printed all existing pods."""

    async def run() -> float:
        began_s = time.monotonic()
        async with kubectl_watch(server, pod_count):
            return time.monotonic() - began_s

    return asyncio.run(run())


def resumed_watch_s(server: Server) -> float:
    """Return the time until a watch is established, from a list on the same connection."""
    with server.connected() as client:
        version = client("GET", f"{PODS}?limit=1").version
        began_s = time.monotonic()
        with client.watching(PODS, f"resourceVersion={version}"):
            return time.monotonic() - began_s


@asynccontextmanager
async def kubectl_watch(server: Server, pod_count: int) -> AsyncIterator[asyncio.StreamReader]:
    process = await asyncio.create_subprocess_exec(
        *(KUBECTL, "get", "pods", "-A", "--watch", "--no-headers"),
        stdout=asyncio.subprocess.PIPE,
        env=environment_of(server),
    )
    assert process.stdout is not None
    try:
        for _ in range(pod_count):
            assert await process.stdout.readline(), "kubectl exited"
        yield process.stdout
    finally:
        process.terminate()
        await process.communicate()


def copy_pods(reference: Server, pods: list[Object]) -> None:
    def copy_share(first: int) -> None:
        with reference.connected() as server:
            for pod in pods[first::COPYING_THREADS]:
                copy(server, pod)

    def copy(server: Server, pod: Object) -> None:
        path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods"
        metadata = {key: pod["metadata"][key] for key in ("name", "labels", "ownerReferences")}
        server.must("POST", path, pod | {"metadata": metadata})
        # The addresses of simulated agents are not valid.
        status = {key: value for key, value in pod["status"].items() if not key.endswith("IP")}
        server.must("PATCH", f"{path}/{metadata['name']}/status", {"status": status}, MERGE)

    with ThreadPoolExecutor(COPYING_THREADS) as pool:
        list(pool.map(copy_share, range(COPYING_THREADS)))


def compare(
    what: str, measure: Callable[[Server], float], servers: list[Server], runs: int = WARM_RUNS
) -> None:
    """Print the manager's time, and the time of kube-apiserver if it runs. They take turns."""
    rounds = [[measure(server) for server in servers] for _ in range(runs)]
    own_s, *other_s = map(median, zip(*rounds, strict=True))
    versus = "".join(f", kube-apiserver {one:.4f} s, ratio {own_s / one:.2f}" for one in other_s)
    row(what, f"{own_s:.4f} s{versus}", "ratio 2" if other_s else "")


def compare_all(managers: list[Server], reference: list[Server], pod_count: int) -> None:
    """Each cold request goes to a manager that has not served pods yet."""
    leader = [managers[0], *reference]
    compare("kubectl get pods -A, cold", get_pods_s, leader, 1)
    compare("kubectl get pods -A, warm", get_pods_s, leader)
    watch = partial(watch_s, pod_count=pod_count)
    compare("watch with all pods, cold, on a follower", watch, [managers[1], *reference], 1)
    compare("watch with all pods, warm", watch, leader)
    compare("kubectl get pods -A --watch, warm", lambda s: kubectl_watch_s(s, pod_count), leader)
    compare("watch from the version of a list, warm", resumed_watch_s, leader, 15)


@asynccontextmanager
async def step(swarm: Cluster, what: str) -> AsyncIterator[None]:
    """Print the block's wall time, the leader's CPU time and the slowest concurrent write."""
    slowest_s, is_done = 0.0, False

    async def write() -> None:
        nonlocal slowest_s
        while not is_done:
            sent_s = time.monotonic()
            await swarm.client.create_config(f"probe{next(_numbers)}", b"x")
            slowest_s = max(slowest_s, time.monotonic() - sent_s)
            await asyncio.sleep(WRITE_INTERVAL_S)

    began_s, before_s = time.monotonic(), swarm.leader_cpu_s()
    async with asyncio.timeout(TIMEOUT_S), asyncio.TaskGroup() as group:
        group.create_task(write())
        yield
        is_done = True
        took_s, used_s = time.monotonic() - began_s, swarm.leader_cpu_s() - before_s
    row(what, f"{took_s:5.2f} s, leader CPU {used_s:5.2f} s, slowest write {slowest_s:.3f} s")


async def measure_leader(swarm: Cluster, leader: Server, pod_count: int) -> None:
    environment = environment_of(leader) | {"SWARMPY_HOST": swarm.managers[0].address}
    async with step(swarm, "nothing"):
        await asyncio.sleep(1)
    for name, program in (("kubectl", KUBECTL), ("swarmpy", SWARMPY)):
        async with step(swarm, f"{name} get pods -A"):
            await asyncio.to_thread(timed, [program, "get", "pods", "-A"], environment)
    async with step(swarm, "watch with all pods"):
        await asyncio.to_thread(watch_s, leader, pod_count)
    async with (
        kubectl_watch(leader, pod_count) as output,
        step(swarm, f"kubectl get --watch: {WATCHED_CHANGES} new pods, one by one"),
    ):
        for name in (f"watched{number}" for number in range(WATCHED_CHANGES)):
            await swarm.client.create_service(service(name, 1))
            while name.encode() not in (line := await output.readline()):
                assert line, "kubectl exited"


def connect(swarm: Cluster, number: int) -> Server:
    path, manager = swarm.root / f"kubeconfig{number}", swarm.managers[number]
    command = [SWARMPY, "kubeconfig", path, "--server", manager.settings.kubernetes_address]
    timed(command, os.environ | {"SWARMPY_HOST": manager.address})
    return Server("SwarmPy", path)


async def measure(agent_count: int, task_count: int) -> None:
    async with cluster(agent_count) as swarm:
        await swarm.fill(task_count)
        title(f"{agent_count} agents, {task_count} tasks")
        managers = [await asyncio.to_thread(connect, swarm, number) for number in (0, 1)]
        with ExitStack() as stack:
            reference = []
            if KUBE_APISERVER:
                started = reference_server(Path(KUBE_APISERVER).parent)
                reference.append(await asyncio.to_thread(stack.enter_context, started))
                kind = find_kind("pods")
                cache = await fetch_snapshot(swarm.client, ResourcePath(kind), "list")
                pods = list(kind.objects(ClusterView(cache)))
                await asyncio.to_thread(copy_pods, reference[0], pods)
            for server in (*managers, *reference):  # fills kubectl's discovery cache
                command = [KUBECTL, "get", "namespaces"]
                await asyncio.to_thread(timed, command, environment_of(server))
            pid = swarm.managers[0].process.pid
            before_mb = rss_mb(pid)
            await asyncio.to_thread(compare_all, managers, reference, task_count)
            row("growth of the leader's memory", f"{rss_mb(pid) - before_mb:.0f} MB")
        await measure_leader(swarm, managers[0], task_count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=100)
    parser.add_argument("--tasks", type=int, nargs="+", default=[1000, 10_000])
    args = parser.parse_args()
    for task_count in args.tasks:
        asyncio.run(measure(args.agents, task_count))


if __name__ == "__main__":
    main()
