"""The scripts/sim command: replays one seed and prints its trace, or runs many seeds."""

import argparse
import gc
import multiprocessing
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor

from tests.support.simulator.gossip.seed import run_gossip_seed
from tests.support.simulator.raft.seed import run_raft_seed
from tests.support.simulator.swarm.seed import Outcome, run_seed


def main(argv: Sequence[str] | None = None) -> int:
    """Return 0 if every seed passed, otherwise 1."""
    parser = argparse.ArgumentParser(prog="sim", description="Simulate swarms in virtual time.")
    selection = parser.add_mutually_exclusive_group(required=True)
    selection.add_argument("--seed", type=int, help="replay this seed and print its trace")
    selection.add_argument("--seeds", type=int, help="run this many seeds, starting at --first")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--processes", type=int, default=1)
    component = parser.add_mutually_exclusive_group()
    component.add_argument(
        "--raft", action="store_true", help="simulate only Raft, with more faults"
    )
    component.add_argument(
        "--gossip", action="store_true", help="simulate only gossip, with more faults"
    )
    options = parser.parse_args(argv)
    run: Callable[[int], Outcome] = run_seed
    flag = ""
    if options.raft:
        run, flag = run_raft_seed, "--raft "
    elif options.gossip:
        run, flag = run_gossip_seed, "--gossip "
    if options.seed is not None:
        return _replay(run(options.seed))
    seeds = range(options.first, options.first + options.seeds)
    return _run_all(_outcomes(run, seeds, options.processes), f"scripts/sim {flag}--seed")


def _replay(outcome: Outcome) -> int:
    _print_lines(*outcome.story)
    _print_lines(_summary(outcome))
    return 1 if outcome.fault else 0


def _run_all(outcomes: Iterable[Outcome], replay: str) -> int:
    events, real_s, failed = 0, 0.0, []
    for outcome in outcomes:
        _print_lines(_summary(outcome))
        events += outcome.events
        real_s += outcome.real_s
        if outcome.fault:
            failed.append(outcome.seed)
    _print_lines(
        f"{events} events, {events / real_s:.0f} per second per process, {len(failed)} failures"
    )
    for seed in failed:
        _print_lines(f"replay: {replay} {seed}")
    return 1 if failed else 0


def _outcomes(
    run: Callable[[int], Outcome], seeds: Iterable[int], processes: int
) -> Iterator[Outcome]:
    if processes <= 1:
        yield from map(run, seeds)
        return
    # A process that is not forked would import all of SwarmPy again.
    with ProcessPoolExecutor(processes, multiprocessing.get_context("fork")) as pool:
        yield from pool.map(run, seeds)


def _summary(outcome: Outcome) -> str:
    verdict = f"FAILED: {outcome.fault}" if outcome.fault else "held"
    return (
        f"seed {outcome.seed}: {verdict} ({outcome.events} events, "
        f"{outcome.virtual_s:.0f} s in {outcome.real_s:.1f} s, history {outcome.digest})"
    )


def _print_lines(*lines: str) -> None:
    sys.stdout.write("\n".join(lines) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    gc.freeze()  # the collection after each run need not visit the modules
    sys.exit(main())
