"""The command line of scripts/test."""

import argparse
import fnmatch
import os
import random
import re
import subprocess
import sys
import time

from tests.tiers.record import Record
from tests.tiers.runner import Outcome, report, run_stage, run_stages
from tests.tiers.stage import ROOT, Stage, installed_tools, sandbox
from tests.tiers.table import tiers

INSTALLER = "scripts/install-test-tools"
FRESH_SEEDS = range(100_000, 2_000_000_000)
TIER_HELP = {
    "quick": "only the static checks and the fast unit tests",
    "ci": "also slower unit tests, journeys and a test of each feature; installs system packages",
    "long": "everything, in shards; installs system packages",
    "coverage": "the unit tests that are not marked long, with a coverage report",
}


def main(arguments: list[str]) -> int:
    parser = _parser()
    options, others = parser.parse_known_args(arguments)
    if others == arguments != []:
        return _run_pytest(arguments)
    _validate(parser, options, others)
    first_seed = options.first_seed
    if first_seed is None and options.resume:
        first_seed = Record(ROOT).first_seed
    if first_seed is None:
        first_seed = random.choice(FRESH_SEEDS)
    table = tiers(first_seed)
    try:
        stages = select(table, options.tier, options.stage)
    except LookupError as error:
        parser.error(str(error))
    if options.list:
        print(*(f"{stage.name:22}{stage.description}" for stage in stages), sep="\n")
        return 0

    started_s = time.monotonic()
    scope = (options.tier,) if options.tier in ("ci", "long") else ("python",)
    install = run_stage(Stage("install", "what the tests need", ((INSTALLER, *scope),)))
    if install.outcome is not Outcome.PASSED:
        return report([install], ["all stages"], install.duration_s)
    record = Record(ROOT)
    if any(stage.seeded for stage in stages):
        record.first_seed = first_seed
        print(f"The seeds start at {first_seed}; --first-seed {first_seed} repeats them.")
    results = run_stages(stages, record, resume=options.resume)
    return report([install, *results], not_selected(table, stages), time.monotonic() - started_s)


def select(table: dict[str, list[Stage]], tier: str | None, patterns: list[str]) -> list[Stage]:
    """Return a tier's stages, or those that match. Without a tier, a pattern searches all tiers."""
    if not patterns:
        return table[tier or "default"]
    stages = {stage.name: stage for name in ([tier] if tier else table) for stage in table[name]}
    wanted = set()
    for pattern in patterns:
        if not (names := fnmatch.filter(stages, pattern)):
            raise LookupError(f"no stage matches {pattern!r}; choose from {', '.join(stages)}")
        wanted.update(names)
    return [stage for name, stage in stages.items() if name in wanted]


def not_selected(table: dict[str, list[Stage]], selected: list[Stage]) -> list[str]:
    """Describe the stages that a run leaves out."""
    shards = [stage for stage in table["long"] if stage not in (*selected, *table["ci"])]
    if not shards:
        return []
    return [
        *(
            f"{one.name}{'' if one in table['default'] else ' (--ci)'}: {one.description}"
            for one in table["ci"]
            if one not in selected
        ),
        f"{len(shards)} shards of --long, which --long --list names",
    ]


def _validate(
    parser: argparse.ArgumentParser, options: argparse.Namespace, others: list[str]
) -> None:
    if others:
        parser.error(f"{others[0]}: pytest's arguments cannot be combined with a tier or a stage")
    if options.resume and os.environ.get("CI"):
        parser.error("--resume is refused because CI is set: a CI run must run every stage")
    if not re.fullmatch("[1-9][0-9]*", os.environ.get("SWARMPY_SIM_SEEDS", "1")):
        parser.error("SWARMPY_SIM_SEEDS must be a positive whole number")


def _run_pytest(arguments: list[str]) -> int:
    if code := subprocess.call([INSTALLER, "python"]):
        return code
    command = [*sandbox(), ".venv/bin/pytest", *arguments]
    return os.execvpe(command[0], command, os.environ | installed_tools())


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="scripts/test",
        description="Run the static checks, the fast unit tests, some seeds and a swarm on "
        "loopback. This needs no root, and installs only into the checkout.",
        epilog="Any other arguments go to pytest. See tests/README.md.",
        allow_abbrev=False,
    )
    group = parser.add_mutually_exclusive_group()
    for tier, text in TIER_HELP.items():
        group.add_argument(f"--{tier}", dest="tier", action="store_const", const=tier, help=text)
    add = parser.add_argument
    add("--stage", action="append", default=[], metavar="NAME", help="only this stage or pattern")
    add("--resume", action="store_true", help="skip the stages that passed on the same files")
    add("--list", action="store_true", help="list the stages and run nothing")
    add("--first-seed", type=int, metavar="N", help="of the long tier; random by default")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
