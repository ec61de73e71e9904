"""Repeats a cycle of work on two managers and a worker, and reports the growth per cycle.

    scripts/bench soak [--minutes N] [--output DIRECTORY]

The first half of the time is the warm-up. The exit code is 1 if a step failed.
"""

import argparse
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.report import title
from bench.soak.sampling import Samples
from bench.soak.workload import Workload
from tests.e2e.local_swarm import LocalSwarm, require_engine
from tests.e2e.loopback import state_directory
from tests.e2e.s3_server import s3_server

CENSUS_AT = (1 / 2, 2 / 3, 5 / 6, 1)
"""Fractions of the duration after which objects are counted. The first ends the warm-up."""


def start_nodes(swarm: LocalSwarm, probe_dir: Path) -> None:
    probe = {"PYTHONPATH": str(Path(__file__).parent / "probe"), "SOAK_PROBE_DIR": str(probe_dir)}
    swarm.environment |= probe
    swarm.bootstrap()
    swarm.add_worker()
    swarm.join(3, "manager")
    for name in probe:  # commands start faster without it
        del swarm.environment[name]
    swarm.until_ready(1, managers=2, nodes=3)


def run_cycle(workload: Workload, cycle: int) -> int:
    """Run all steps at once, print their durations, and return the number that failed."""

    def run_step(step: Callable[[str], None]) -> str:
        began_s = time.monotonic()
        step(f"{step.__name__[:4]}{cycle}")
        return f"{step.__name__} {time.monotonic() - began_s:.1f} s"

    steps = workload.steps(cycle)
    with ThreadPoolExecutor(len(steps)) as pool:
        runs = [pool.submit(run_step, step) for step in steps]
    print(", ".join(run.result() for run in runs if not run.exception()), file=sys.stderr)
    errors = [error for run in runs if (error := run.exception())]
    for error in errors:
        traceback.print_exception(error)
    return len(errors)


def soak(workload: Workload, samples: Samples, duration_s: float) -> int:
    """Run cycles for the duration, print the report, and return the number of failed steps."""
    began_s, cycle, failures = time.monotonic(), 0, 0
    census_cycles: list[int] = []
    while len(census_cycles) < len(CENSUS_AT):
        cycle += 1
        failures += run_cycle(workload, cycle)
        elapsed_s = time.monotonic() - began_s
        with_census = elapsed_s >= CENSUS_AT[len(census_cycles)] * duration_s
        samples.take(cycle, with_census=with_census)
        if with_census:
            census_cycles.append(cycle)
        print(f"cycle {cycle} ended after {elapsed_s:.0f} s", file=sys.stderr, flush=True)
    title(f"{cycle} cycles, {failures} failed steps; censuses after cycles {census_cycles}")
    samples.report(census_cycles[0])
    return failures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--output", type=Path, help="directory for the samples and the nodes' logs")
    options = parser.parse_args()
    require_engine()
    output = options.output or Path(tempfile.mkdtemp(prefix="soak-"))
    output.mkdir(parents=True, exist_ok=True)
    with state_directory() as root, state_directory() as scratch, s3_server(scratch) as s3:
        swarm = LocalSwarm(root)
        try:
            start_nodes(swarm, scratch)
            samples = Samples(swarm, scratch, output / "samples.jsonl")
            failures = soak(Workload(swarm, s3, scratch), samples, options.minutes * 60)
        finally:
            for log in root.glob("*.log"):
                shutil.copy(log, output)
            print(f"\nThe samples and the logs are in {output}", flush=True)
            swarm.end()
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
