"""Samples the processes and the disk use of the nodes, and reports what grows."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from statistics import linear_regression

import psutil

from bench.process_usage import descendants, rss_mb
from bench.report import title
from bench.soak.census import steady_growth
from swarmpy.runtime.disk_space import tree_bytes
from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, docker

NODES = {1: "leader", 2: "worker", 3: "follower"}
LISTINGS = {"container": ["--all"], "image": ["--all"], "network": [], "volume": []}
PROBE_TIMEOUT_S = 60
COUNTS_SHOWN = 40


class Samples:
    """Series of values by process and quantity. They are also appended to a file of JSON lines."""

    def __init__(self, swarm: LocalSwarm, probe_dir: Path, file: Path) -> None:
        self._swarm, self._probe_dir, self._file = swarm, probe_dir, file
        self._series: dict[tuple[str, str], dict[int, float]] = defaultdict(dict)
        self._censuses: dict[str, list[dict[str, int]]] = defaultdict(list)

    def take(self, cycle: int, *, with_census: bool) -> None:
        for kind, flags in LISTINGS.items():
            try:
                self._add(cycle, "engine", {f"{kind}s": len(docker(kind, "ls", "-q", *flags))})
            except subprocess.CalledProcessError as error:  # one sample must not end the run
                print(f"cycle {cycle}: cannot list {kind}s: {error.stderr}", file=sys.stderr)
        for number, node in NODES.items():
            pids = descendants(self._swarm.pid(number))
            self._add(cycle, node, {"processes": len(pids)})
            for pid in pids:
                # A helper process can exit at any time.
                with contextlib.suppress(
                    psutil.Error, OSError, StopIteration, json.JSONDecodeError
                ):
                    self._sample_process(cycle, node, psutil.Process(pid), with_census)
            state_dir = self._swarm.dir(number)
            sizes = {f"{p.name}/ kB": tree_bytes(p) for p in state_dir.iterdir() if p.is_dir()}
            sizes["total kB"] = tree_bytes(state_dir)
            self._add(cycle, f"{node} disk", {name: size / 1024 for name, size in sizes.items()})

    def report(self, first_cycle: int) -> None:
        """Print the least-squares growth from `first_cycle` on, and in the second half of that."""
        title(f"{'':56} {'warm':>10} {'end':>10} {'per cycle':>10} {'2nd half':>10}")
        for (subject, quantity), series in sorted(self._series.items()):
            cycles = [cycle for cycle in series if cycle >= first_cycle]
            if len(cycles) >= 4:
                values = [series[cycle] for cycle in cycles]
                slopes = [
                    linear_regression(cycles[start:], values[start:]).slope
                    for start in (0, len(cycles) // 2)
                ]
                figures = " ".join(f"{one:10.2f}" for one in (values[0], values[-1], *slopes))
                print(f"{subject:36} {quantity:19} {figures}")
        for subject, censuses in self._censuses.items():
            if len(censuses) > 1 and (growth := steady_growth(censuses)):
                title(f"{subject}: counts that rose between all {len(censuses)} censuses")
                for name, count in list(growth.items())[:COUNTS_SHOWN]:
                    print(f"  {count:+8} to {censuses[-1][name]:8}  {name}")

    def _sample_process(
        self, cycle: int, node: str, process: psutil.Process, with_census: bool
    ) -> None:
        argv = process.cmdline()
        if "-m" not in argv:  # a program that runs briefly, such as restic
            return
        subject = f"{node} {argv[argv.index('-m') + 1].removeprefix('swarmpy.')}"
        values = {
            "RSS MB": rss_mb(process.pid),
            "threads": process.num_threads(),
            "descriptors": process.num_fds(),
        }
        answer = self._probe_dir / f"{process.pid}.json"
        os.truncate(answer, 0)

        def has_answered() -> bool:
            return answer.read_bytes().endswith(b"\n") or not process.is_running()

        os.kill(process.pid, signal.SIGWINCH if with_census else signal.SIGURG)
        until(has_answered, PROBE_TIMEOUT_S, f"the probe in {subject} answers")
        probed = json.loads(answer.read_text())
        self._add(cycle, subject, values | probed["counters"])
        if with_census:
            self._censuses[subject].append(probed["census"])
            self._write({"cycle": cycle, "subject": subject, "census": probed["census"]})

    def _add(self, cycle: int, subject: str, values: dict[str, float]) -> None:
        """Record values. Those of several processes with the same name are summed."""
        for quantity, value in values.items():
            series = self._series[subject, quantity]
            series[cycle] = series.get(cycle, 0) + value
        self._write({"cycle": cycle, "subject": subject, **values})

    def _write(self, line: dict[str, object]) -> None:
        with self._file.open("a") as file:
            print(json.dumps(line), file=file)
