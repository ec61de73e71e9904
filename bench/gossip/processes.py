"""Measures real gossip processes on loopback; exits with 1 if a threshold is exceeded.

    python -m bench.gossip.processes kill|many|stop [--nodes N]

- kill: kills the same node in three clusters: the default profile, the lan profile and Serf.
- stop: pauses a node for five seconds; no node may be declared dead.
- many: runs N members in this process and reports CPU use and false events.
"""

import argparse
import asyncio
import collections
import gc
import math
import random
import resource
import shutil
import signal
import statistics
import time
from collections.abc import Sequence

from bench.gossip.agents import RING, Cluster, OurAgent, SerfAgent
from bench.report import row, title
from swarmpy.core.cluster.gossip_profile import DEFAULT
from swarmpy.gossip.node import GossipNode
from swarmpy.gossip.swim.events import EndpointChanged, Event, MemberDead, MemberSuspected
from swarmpy.gossip.swim.gossip import Gossip
from swarmpy.gossip.wire import PacketCodec
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember
from tests.gossip.ports import free_address

KNOWN_S = 40.0
STOP_S = 5.0


async def kill(nodes: int, rounds: int) -> None:
    """Print how long each cluster takes to find deaths, side by side."""
    title(f"Real processes, {nodes} of each kind, kill -9, median of {rounds}")
    clusters = [
        Cluster("default", nodes, lambda name, on_event: OurAgent(name, "default", on_event)),
        Cluster("lan", nodes, lambda name, on_event: OurAgent(name, "lan", on_event)),
    ]
    if shutil.which("serf"):
        clusters.append(Cluster("serf", nodes, SerfAgent))
    else:
        print("serf is not installed (apt-get install serf); skipping the comparison")
    firsts: dict[str, list[float]] = collections.defaultdict(list)
    lasts: dict[str, list[float]] = collections.defaultdict(list)
    async with asyncio.TaskGroup() as tasks:
        try:
            for cluster in clusters:
                await cluster.start(tasks)
            await asyncio.sleep(5)
            names = random.Random(time.time_ns()).sample(list(clusters[0].agents), rounds)
            for number, victim in enumerate(names):
                began = [cluster.kill(victim) for cluster in clusters]
                left = nodes - number - 1
                for cluster, at in zip(clusters, began, strict=True):
                    known = await cluster.detection_times(victim, left, KNOWN_S)
                    if not known:
                        print(f"{cluster.label}: {victim} is not known as dead to all")
                        continue
                    firsts[cluster.label].append(known[0] - at)
                    lasts[cluster.label].append(known[-1] - at)
                await asyncio.sleep(2)
            for cluster in clusters:
                label, wrong = cluster.label, len(set(cluster.dead) - set(names))
                row(f"{label}: first detection", _spread(firsts[label]))
                row(f"{label}: detected by all", _spread(lasts[label]))
                row(f"{label}: false positives", f"{wrong}", "0")
            if "serf" in firsts:
                peer = statistics.median(firsts["serf"])
                for label, target in (("default", 0.65), ("lan", 1.1)):
                    ratio = statistics.median(firsts[label] or [math.inf]) / peer
                    row(f"{label}: first detection", f"{ratio:.2f} x serf", f"<= {target} x")
        finally:
            for cluster in clusters:
                cluster.stop()


def _spread(times: Sequence[float]) -> str:
    if not times:
        return "never"
    return f"{statistics.median(times):.2f} s ({min(times):.2f} to {max(times):.2f})"


async def stop(nodes: int, rounds: int, profile: str) -> None:
    """Print how many deaths were reported while a node was paused."""
    title(f"Real processes, one of {nodes} stopped for {STOP_S:g} s at a time")
    cluster = Cluster(profile, nodes, lambda name, on_event: OurAgent(name, profile, on_event))
    async with asyncio.TaskGroup() as tasks:
        try:
            await cluster.start(tasks)
            stopped: set[str] = set()
            for name in list(cluster.agents)[1 : rounds + 1]:
                process = cluster.agents[name].process
                process.send_signal(signal.SIGSTOP)
                await asyncio.sleep(STOP_S)
                process.send_signal(signal.SIGCONT)
                await asyncio.sleep(8)
                others = len(set(cluster.dead) - {name} - stopped)
                by = len(cluster.dead.get(name, {}))
                text = f"dead to {by}, and {others} others"
                row(f"{profile}: {name}", text, "dead to 0")
                stopped.add(name)
        finally:
            cluster.stop()


async def many(nodes: int, seconds: float) -> None:
    """Print the CPU use, false events and propagation time of one update."""
    title(f"{nodes:,} encrypted sockets in one process")
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    counts: collections.Counter[str] = collections.Counter()
    seen: dict[str, float] = {}
    members = [_member(f"n{number:04}", counts, seen) for number in range(nodes)]
    all_members = [member.core.me for member in members]
    gc.collect()
    gc.freeze()
    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(member.run()) for member in members]
        for member in members:
            member.core.join(all_members, member.now(), sync=False)
            member.flush()
            await asyncio.sleep(0)
        await asyncio.sleep(15)
        counts.clear()
        began, cpu, lag = time.monotonic(), time.process_time(), 0.0
        while time.monotonic() - began < seconds:
            before = time.monotonic()
            await asyncio.sleep(0.1)
            lag = max(lag, time.monotonic() - before - 0.1)
        busy = (time.process_time() - cpu) / (time.monotonic() - began)
        row(f"idle for {seconds:g} s", f"{busy:.1%} of a core", "<= 35 %")
        row("wrong events", f"{dict(counts) or 0}", "0")
        row("the loop's longest lag", f"{lag * 1000:.0f} ms")
        await _update(members[0], seen)
        at = members[-1].now()
        running[-1].cancel()
        await asyncio.sleep(0)
        counts.clear()
        while counts["dead"] < nodes - 1 and members[0].now() - at < 30:
            await asyncio.sleep(0.05)
        text = f"{members[0].now() - at:.1f} s"
        row(f"one that is gone is dead to {counts['dead']:,}", text)
        for task in running:
            task.cancel()


async def _update(member: GossipNode, seen: dict[str, float]) -> None:
    """Print the time for one endpoint to reach all members."""
    at = member.now()
    member.core.put(GossipEndpoint(network_id="net", task_id="t1"), at)
    member.flush()
    await asyncio.sleep(4)
    times = sorted(when - at for when in seen.values())
    if times:
        most = times[int(len(times) * 0.999) - 1]
        row(f"one update to 99.9 % of {len(times):,}", f"{most:.2f} s")


def _member(name: str, counts: collections.Counter[str], seen: dict[str, float]) -> GossipNode:
    wire = PacketCodec("bench", random.SystemRandom(), 0.0)
    wire.set_keys(RING)

    def core(address: str, now: float) -> Gossip:
        me = GossipMember(node_id=name, address=address, epoch=1)
        return Gossip(me, DEFAULT, random.Random(name), now)

    member = GossipNode(free_address(), wire, None, "bench", core)

    def on_events(events: Sequence[Event]) -> None:
        for event in events:
            match event:
                case MemberDead():
                    counts["dead"] += 1
                case MemberSuspected():
                    counts["suspected"] += 1
                case EndpointChanged():
                    seen[name] = member.now()
                case _:
                    pass

    member.on_events = on_events
    return member


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=["kill", "stop", "many"])
    parser.add_argument("--nodes", type=int, default=0)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--profile", default="default", help="of stop")
    parser.add_argument("--seconds", type=float, default=60.0)
    args = parser.parse_args()
    match args.what:
        case "kill":
            asyncio.run(kill(args.nodes or 20, args.rounds))
        case "stop":
            asyncio.run(stop(args.nodes or 20, args.rounds, args.profile))
        case _:
            asyncio.run(many(args.nodes or 1000, args.seconds))


if __name__ == "__main__":
    main()
