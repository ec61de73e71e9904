"""scripts/sim --operator: runs seeds, and compares their violations with the known failures."""

import argparse
import gc
import itertools
import multiprocessing
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from tests.operator_sim.generate import generate
from tests.operator_sim.known_failures import KNOWN_FAILURES, name_of
from tests.operator_sim.oracle import Violation, check
from tests.operator_sim.scenario import Scenario, from_json, to_json
from tests.operator_sim.script import shell_script
from tests.operator_sim.shrink import shrink
from tests.operator_sim.simulated import simulate
from tests.operator_sim.trace import timeline


def main(argv: list[str] | None = None) -> int:
    """Return 1 if a promise is broken in a way that is not a known failure."""
    parser = argparse.ArgumentParser(prog="sim --operator", description=__doc__)
    selection = parser.add_mutually_exclusive_group(required=True)
    selection.add_argument("--seed", type=int, help="print its timeline, and shrink a failure")
    selection.add_argument("--file", type=Path, help="the same for a stored scenario")
    selection.add_argument("--seeds", type=int, help="run this many seeds, starting at --first")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--processes", type=int, default=1)
    parser.add_argument("--shrink", metavar="NAME", default="", help="shrink this known failure")
    parser.add_argument("--no-shrink", action="store_true", help="only print the timeline")
    parser.add_argument("--save", type=Path, metavar="FILE", help="store the resulting scenario")
    options = parser.parse_args(argv)
    if options.shrink and options.shrink not in KNOWN_FAILURES:
        parser.error(f"unknown failure {options.shrink!r}: see known_failures.py")
    if options.seeds is not None:
        return run_seeds(range(options.first, options.first + options.seeds), options.processes)
    scenario = from_json(options.file.read_text()) if options.file else generate(options.seed)
    violations = _replay(scenario)
    wanted = next((one for one in violations if name_of(one) == options.shrink), None)
    if wanted and not options.no_shrink:
        scenario = _shrink(scenario, wanted)
    if options.save is not None:
        options.save.write_text(to_json(scenario))
    return 0 if all(map(name_of, violations)) else 1


def run_seeds(seeds: Iterable[int], processes: int) -> int:
    known, failed, total_s, count = Counter(), [], 0.0, 0
    cases = Counter()
    for seed, violations, own_cases, cpu_s in _outcomes(seeds, processes):
        cases += own_cases
        total_s, count = total_s + cpu_s, count + 1
        known.update({name_of(one) for one in violations} - {""})
        new = [one for one in violations if not name_of(one)]
        print(f"seed {seed}: {f'FAILED: {new[0]}' if new else 'held'} ({cpu_s:.1f} s)", flush=True)
        failed += [seed] if new else []
    for name, number in sorted(cases.items()):
        print(f"{number:6} {name}")
    counts = ", ".join(f"{name} {number}" for name, number in known.most_common())
    print(f"seeds with known failures: {counts or 'none'}")
    print(f"{count} seeds, {total_s / max(count, 1):.1f} s each, {len(failed)} failures")
    for seed in failed:
        print(f"replay: scripts/sim --operator --seed {seed}")
    return 1 if failed else 0


def _outcomes(
    seeds: Iterable[int], processes: int
) -> Iterator[tuple[int, list[Violation], Counter, float]]:
    if processes <= 1:
        yield from map(_run_seed, seeds)
        return
    # Only a forked process has the functions of a package's __main__.
    with ProcessPoolExecutor(processes, multiprocessing.get_context("fork")) as pool:
        yield from pool.map(_run_seed, seeds)


def _run_seed(seed: int) -> tuple[int, list[Violation], Counter, float]:
    started_s, cases = time.process_time(), Counter()
    return seed, check(simulate(generate(seed)), cases), cases, time.process_time() - started_s


def _replay(scenario: Scenario) -> list[Violation]:
    run = simulate(scenario)
    violations = check(run)
    labelled = (f"{name_of(one) or 'FAILED'}: {one}" for one in violations)
    print(*itertools.chain(timeline(run), labelled), sep="\n", flush=True)
    return violations


def _shrink(scenario: Scenario, wanted: Violation) -> Scenario:
    """Return a smaller scenario with the same kind of violation, and print it as a script."""

    def alike(found: list[Violation]) -> list[Violation]:
        return [one for one in found if (one.kind, name_of(one)) == (wanted.kind, name_of(wanted))]

    small = shrink(scenario, lambda smaller: bool(alike(check(simulate(smaller)))))
    run = simulate(small)
    print("\n" + shell_script(run, alike(check(run))[:1]), end="")
    return small


if __name__ == "__main__":
    gc.freeze()  # the collection after each run need not visit the modules
    sys.exit(main())
