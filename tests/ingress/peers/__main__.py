"""Prints the outcome of every case at every proxy. Exits with 1 if a case fails."""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.ingress.peers.cases import ALL_CASES, QUICK_CASES, WAITING_CASES
from tests.ingress.peers.comparison import Result, compare, compare_side_by_side, ready_proxies
from tests.ingress.peers.servers import Proxy, missing_programs


def results_of(proxies: Sequence[Proxy], text: str, *, is_quick: bool) -> Iterator[Result]:
    for case in QUICK_CASES:
        if text in case.name:
            yield compare(case, proxies, asks_all=True)
    if not is_quick:
        yield from compare_side_by_side([x for x in WAITING_CASES if text in x.name], proxies)


def cells_of(result: Result) -> Iterator[str]:
    """Yield one cell for each proxy."""
    for outcomes in zip(*result.outcomes.values(), strict=True):
        yield outcomes[0] if len(set(outcomes)) == 1 else "/".join(outcomes)


def print_row(name: str, cells: Sequence[str], note: str) -> None:
    print(f"{name:60}", *(f"{cell:20}" for cell in cells), note, sep=" | ", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.ingress.peers", description=__doc__)
    parser.add_argument("text", nargs="?", default="", help="only cases whose name contains this")
    parser.add_argument("--quick", action="store_true", help="leave out the cases that wait")
    options = parser.parse_args()
    if missing := missing_programs():
        parser.error(f"{', '.join(missing)} not found: run scripts/install-test-tools")
    failures = 0
    with tempfile.TemporaryDirectory() as folder, ready_proxies(Path(folder), ALL_CASES) as proxies:
        print_row("case", [proxy.name for proxy in proxies], "")
        for result in results_of(proxies, options.text, is_quick=options.quick):
            note = f"FAILS: {result.problem}" if result.problem else result.case.difference
            print_row(result.case.name, list(cells_of(result)), note or "")
            failures += bool(result.problem)
    print(f"A cell with slashes is plain/tls/h2. Cases that fail: {failures}.")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
