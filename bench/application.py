"""Measures the waits of the journeys' application beside Docker Compose.

    scripts/bench application [--only PART...] [--rounds N] [--timeline]

Each part has fresh test hosts. The two systems take turns, and both build with buildx.
"""

# ruff: noqa: SLF001 - it times steps that a site otherwise takes by itself

import argparse
import contextlib
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from bench.node import timeline
from bench.process_usage import pss_mb
from bench.report import row, title
from tests.e2e import hosts
from tests.journeys import events
from tests.journeys.client import ERRORS, Client
from tests.journeys.images import build_engine_data
from tests.journeys.journey import Edit, Journey, Promise, create_sites
from tests.journeys.sites import STACK, WAIT_S, ComposeSite, Site, SwarmSite
from tests.journeys.table import RECOVERS
from tests.support.buildx import buildx_config
from tests.tiers.stage import ROOT, TOOLS

POLL_S = 0.05
POLL_TIMEOUT_S = 0.15
"""A request that is sent during an outage can hang for seconds after its end."""
PAGES = 200
HOST_BYTES = 10**9
NAMED_IMAGE: Edit = ("compose.yaml", "  build: ./app\n", "  build: ./app\n  image: shop-app\n")
DEFAULT_INTERVAL: Edit = ("compose.yaml", "/health\n      interval: 5s\n", "/health\n")
QUERIES: Edit = (
    "app/web.py",
    '@app.get("/health")',
    '@app.get("/queries")\ndef queries():\n'
    '    return [query("select count(*) from orders") for _ in range(20)]\n\n\n'
    '@app.get("/health")',
)


class Benchmark:
    def __init__(self, engine_data: Path, rounds: int, *, shows_timeline: bool) -> None:
        self._engine_data, self._rounds, self._shows_timeline = engine_data, rounds, shows_timeline

    def edit(self) -> None:
        title("A code edit with a migration; health check every 5 s")
        self._releases()

    def interval(self) -> None:
        title("A code edit with a migration; health check with Docker's default interval")
        self._releases(DEFAULT_INTERVAL)

    def reboot(self) -> None:
        title("A reboot of the only host")
        with self._sites() as sites:
            self._compare(sites, self._reboot, "from the engine's start until the site answers")

    def queries(self) -> None:
        def page_ms(client: Client) -> float:
            began_s = time.monotonic()
            client.call("GET", "/queries")
            return (time.monotonic() - began_s) * 1000

        title("A page with 20 queries, on a swarm of three hosts")
        with self._sites(QUERIES, other_nodes=["manager", "manager"]) as (site, compose):
            for host in (site.host, *site.other_hosts):
                clients = Client(host.address, site.client._port, WAIT_S), compose.client
                pairs = [list(map(page_ms, clients)) for _ in range(PAGES * self._rounds)]
                count = len(host.docker("ps", "--quiet", f"--filter=name={STACK}_").split())
                _report(f"through a host with {count} of its containers", pairs, "ms")

    def memory(self) -> None:
        title("A deployment, a backup and a restore on a host with 1 GB and no swap")
        with self._sites() as (site, compose), ThreadPoolExecutor() as pool:
            assert isinstance(site, SwarmSite)
            compose.power_off(compose.host)  # it would share the pages of programs
            site.power_off(site.host)
            with _limited_memory(site.host) as cgroup:
                site.boot()
            _answered_at_s(site, 1)
            work = pool.submit(lambda: (self._release(site, 0), events.back_up_and_restore(site)))
            peak_mb = 0.0
            while not work.done():
                with contextlib.suppress(OSError, StopIteration):  # a process has ended
                    peak_mb = max(peak_mb, sum(pss_mb(pid) for pid in site.host.pids()))
                time.sleep(0.2)
            work.result()
            row("peak of all processes (PSS)", f"{peak_mb:.0f} MB")
            row("times the limit was reached", (cgroup / "memory.failcnt").read_text().strip())
            counters = cgroup.rglob("memory.oom_control")
            row("killed processes", str(sum(int(one.read_text().split()[-1]) for one in counters)))

    @contextlib.contextmanager
    def _sites(self, *edits: Edit, other_nodes: Sequence[str] = ()) -> Iterator[list[Site]]:
        """Yield SwarmPy's site and Compose's, both serving. Fail if one of their commands did."""
        journey = Journey(
            "", print, Promise.SERVING, swarmpy=RECOVERS, compose=RECOVERS, other_nodes=other_nodes
        )
        with tempfile.TemporaryDirectory() as root, create_sites(journey, Path(root)) as sites:
            for site in sites:
                for edit in edits:
                    site.edit(*edit)
                if isinstance(site, SwarmSite):
                    site.joins_first = bool(other_nodes)
                else:
                    site.edit(*NAMED_IMAGE)
                    site._environment["DOCKER_CONFIG"] = buildx_config(site.directory)
                    site.deploy = lambda site=site: _compose_up(site)
                site.install(self._engine_data)
                _answered_at_s(site, 1)
            yield list(sites)
            for site in sites:
                assert not any(one.exit_code for one in site.record.commands), site.timeline()

    def _compare(
        self, sites: Sequence[Site], measure: Callable[[Site, int], list[float]], *names: str
    ) -> None:
        rounds = [[measure(site, number) for site in sites] for number in range(self._rounds)]
        for index, name in enumerate(names):
            _report(name, [[side[index] for side in one] for one in rounds], "s")

    def _releases(self, *edits: Edit) -> None:
        with self._sites(*edits) as sites:
            ends = ("the web container starts", "the new release answers", "the command returns")
            self._compare(sites, self._release, *(f"until {end}" for end in ends))

    def _release(self, site: Site, number: int) -> list[float]:
        site.edit("app/settings.py", f"RELEASE = {number + 1}", f"RELEASE = {number + 2}")
        began_s, steps = time.time(), []
        with ThreadPoolExecutor() as pool:
            answered = pool.submit(_answered_at_s, site, number + 2)
            if isinstance(site, ComposeSite):
                site.deploy()
            else:  # not `site.deploy`, which skips the start of Python
                arguments = ("stack", "deploy", "-c", site.project / "compose.yaml", STACK)
                steps = timeline.cli_steps(arguments, site._environment)
            returned_s = time.time()
        self._show(site, number, began_s, [*steps, (answered.result(), "the site answers")])
        engine = timeline.engine_steps(began_s, site._environment)
        started_s = next(at_s for at_s, what in engine if re.search(f" start {STACK}.web", what))
        return [at_s - began_s for at_s in (started_s, answered.result(), returned_s)]

    def _reboot(self, site: Site, number: int) -> list[float]:
        site.stop_daemon()
        site.stop_engine()
        site.power_off(site.host)
        site.host.reset_kernel_state()
        began_s = time.time()
        site._start_host(site.host)
        site.start_daemon()
        answered_s = _answered_at_s(site, 1)
        self._show(site, number, began_s, [(answered_s, "the site answers")])
        time.sleep(10)  # the remaining starts must not slow the other system
        return [answered_s - began_s]

    def _show(self, site: Site, number: int, since_s: float, steps: list[timeline.Step]) -> None:
        if self._shows_timeline and number == self._rounds - 1:
            title(type(site).__name__)
            if isinstance(site, SwarmSite):
                steps += timeline.node_steps(site.cluster.state_dir(site.host) / "daemon.log")
            timeline.show([*steps, *timeline.engine_steps(since_s, site._environment)], since_s)


def _report(name: str, pairs: Sequence[Sequence[float]], unit: str) -> None:
    ours, theirs = map(median, zip(*pairs, strict=True))
    row(name, f"{ours:.2f} {unit}; Compose {theirs:.2f} {unit}; ratio {ours / theirs:.2f}")


def _compose_up(site: ComposeSite) -> None:
    build = ["docker", "build", "--tag=shop-app", str(site.project / "app")]
    subprocess.run(build, env=site._environment, check=True, capture_output=True)
    site.compose("up", "--detach", "--wait")


def _answered_at_s(site: Site, release: int) -> float:
    """Wait until this release answers, and return the time."""
    deadline_s = time.monotonic() + WAIT_S
    client = Client(site.client.address, site.client._port, POLL_TIMEOUT_S)
    while time.monotonic() < deadline_s:
        with contextlib.suppress(*ERRORS):
            if client.call("GET", "/")["release"] == release:
                return time.time()
        time.sleep(POLL_S)
    raise TimeoutError(f"release {release} does not answer\n{site.timeline()}\n{site.logs()}")


@contextlib.contextmanager
def _limited_memory(host: hosts.Host) -> Iterator[Path]:
    """Limit a host's containers and the processes that the block starts. Needs cgroup v1."""
    root = Path("/sys/fs/cgroup/memory")
    own = Path("/proc/self/cgroup").read_text().partition(":memory:/")[2].partition("\n")[0]
    cgroup = root / host.namespace
    (cgroup / "memory.limit_in_bytes").write_text(str(HOST_BYTES))
    (cgroup / "memory.swappiness").write_text("0")
    (cgroup / "cgroup.procs").write_text("0")
    try:
        yield cgroup
    finally:
        (root / own / "cgroup.procs").write_text("0")


def main() -> None:
    parts = ("edit", "interval", "reboot", "queries", "memory")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--timeline", action="store_true", help="show the steps of the last round")
    options = parser.parse_args()
    for name, path in TOOLS.items():
        os.environ.setdefault(f"SWARMPY_TEST_{name}", str(ROOT / ".tools" / path))
    packages = Path(os.environ["SWARMPY_TEST_JOURNEY_PACKAGES"]).resolve()
    with tempfile.TemporaryDirectory(dir=hosts.ROOT.parent) as directory:
        engine_data = build_engine_data(Path(directory), packages)
        benchmark = Benchmark(engine_data, options.rounds, shows_timeline=options.timeline)
        for part in options.only:
            getattr(benchmark, part)()


if __name__ == "__main__":
    main()
