"""Measures how soon nodes reach a ready task, and stop using the tasks of a failed node.

Run as root: python -m bench.network.reach [--starts 120] [--deaths 4]
"""

import argparse
import json
import math
import statistics
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from bench.network.prober import first_page, last_lost, now_s, until_refused
from bench.network.three_hosts import OFF, ON, probe_targets, restart_host, three_hosts
from bench.report import row, title
from swarmpy.client.sync import SyncClient
from tests.e2e.cluster import Cluster, until
from tests.e2e.hosts import Host

QUIET_S = 1.5
"""Time without a lost connection after which no more are expected."""
REACHED_S, GONE_S = 0.3, 0.2
Durations = Mapping[str, Sequence[float]]
"""Path -> seconds, for each host and round."""


def starts(cluster: Cluster, count: int) -> Durations:
    """Start tasks one at a time on each host; measure from ready to the first response."""
    took: dict[str, list[float]] = defaultdict(list)
    numbers = [host.number for host in cluster.hosts]
    targets = {number: probe_targets(cluster, ON, number, cluster.hosts) for number in numbers}
    socket_path = cluster.state_dir(cluster.hosts[0]) / "swarmpy.sock"
    with SyncClient.connect(f"unix://{socket_path}") as client, ThreadPoolExecutor(6) as pool:
        for turn in range(count):
            number = numbers[turn % len(numbers)]
            list(pool.map(until_refused, targets[number]))
            answers = pool.map(first_page, targets[number])
            client.scale(f"t_on{number}", 1)
            for place, (answered_s, page) in zip(targets[number], answers, strict=True):
                took[place.path].append(answered_s - float(page))
            client.scale(f"t_on{number}", 0)
    return took


def deaths(cluster: Cluster, count: int, *, of_leaders: bool) -> Durations:
    """Power off hosts one by one; measure from gossip detection to the last lost connection."""
    took: dict[str, list[float]] = defaultdict(list)
    for _ in range(count):
        leader = cluster.leader(cluster.hosts[0])
        victim = next(host for host in cluster.hosts if (host == leader) is of_leaders)
        left = first, spared = [host for host in cluster.hosts if host != victim]
        targets = probe_targets(cluster, OFF, spared.number, left)
        enough = threading.Event()
        with ThreadPoolExecutor(len(targets)) as pool:
            lost = pool.map(lambda place: last_lost(place, enough), targets)  # noqa: B023
            try:
                time.sleep(1)
                died_s = now_s()
                victim.power_off()
                known = {host.name: _known_s(cluster, host, died_s) for host in left}
                time.sleep(QUIET_S)
            finally:
                enough.set()
            for place, lost_s in zip(targets, lost, strict=True):
                assert lost_s > died_s, f"{place} lost no call"
                took[place.path].append(lost_s - known[place.host])
        restart_host(cluster, victim, first)
    return took


def _known_s(cluster: Cluster, host: Host, after_s: float) -> float:
    """Wait until a host's gossip detects a failure; return the time of detection."""
    log = cluster.state_dir(host) / "daemon.log"
    until(lambda: any(at > after_s for at in _deaths_in(log)), 60, f"{host.name} knows of it")
    return next(at for at in _deaths_in(log) if at > after_s)


def _deaths_in(log: Path) -> Iterator[float]:
    """Yield the times at which gossip detected failures, on the clock of `now_s`."""
    since_boot_s = now_s() - time.time()
    for line in log.read_text().splitlines():
        if "gossip_member_down" in line:
            event = json.loads(line)
            logged_s = datetime.fromisoformat(event["timestamp"]).timestamp()
            yield logged_s - event["ago_s"] + since_boot_s


def show(what: str, took: Durations, target_s: float) -> None:
    """Print the figures of each way."""
    for way, times in took.items():
        ordered = sorted(times)
        p99 = ordered[math.ceil(0.99 * len(ordered)) - 1]
        text = f"{1e3 * statistics.median(ordered):.0f} ms, {1e3 * p99:.0f} ms"
        row(f"{what}, {way}, {len(ordered)} times", text, f"p99 <= {1e3 * target_s:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--starts", type=int, default=120)
    parser.add_argument("--deaths", type=int, default=4, help="of each kind")
    args = parser.parse_args()
    with three_hosts() as cluster:
        title("Three managers on one machine")
        if args.starts:
            show("ready to reached", starts(cluster, args.starts), REACHED_S)
        if args.deaths:
            for who, of_leaders in (("a follower", False), ("the leader", True)):
                took = deaths(cluster, args.deaths, of_leaders=of_leaders)
                show(f"death of {who}", took, GONE_S)


if __name__ == "__main__":
    main()
