"""The command line of scripts/test."""

import argparse
import fnmatch
import os
import random
import re
import subprocess
import sys
import time
from pathlib import Path

from tests.tiers import durations
from tests.tiers.areas import AREAS, in_areas
from tests.tiers.durations import Durations
from tests.tiers.runner import Outcome, minutes, report, run_stage, run_stages
from tests.tiers.stage import ROOT, Stage, installed_tools, sandbox
from tests.tiers.table import tiers

INSTALLER = "scripts/install-test-tools"
INSTALL_SCOPES = {"ci": "ci", "campaigns": "ci", "long": "long"}
"""Any other tier installs only Python packages, into the checkout."""
FRESH_SEEDS = range(100_000, 2_000_000_000)
TIER_HELP = {
    "quick": "only the static checks and the fast unit tests",
    "ci": "also slower unit tests, journeys and a test of each feature; installs system packages",
    "long": "what a release requires: every test, in shards; installs system packages",
    "campaigns": "thousands of seeds, kill campaigns and coverage; installs system packages",
    "coverage": "the unit tests that are not marked long, with a coverage report",
}

type Table = dict[str, list[Stage]]
"""The stages of each tier."""


def main(arguments: list[str]) -> int:
    parser = _parser()
    options, others = parser.parse_known_args(arguments)
    if others == arguments != []:
        return _run_pytest(arguments)
    _validate(parser, options, others)
    tier = "long" if options.area else options.tier
    seed_file = ROOT / "build/test" / f"first-seed-{tier or 'default'}"
    first_seed = _first_seed(options, seed_file)
    table = tiers(first_seed)
    if options.save_durations:
        count = durations.save(ROOT, (stage for stages in table.values() for stage in stages))
        print(f"Saved {count} measurements from {durations.MEASURED} in {durations.TABLE}.")
        return 0
    known = Durations(ROOT)
    try:
        stages = select(plan(table, known, options.area), tier, options.stage)
    except LookupError as error:
        parser.error(str(error))
    if options.list:
        print(*listing(stages, known), sep="\n")
        return 0

    started_s = time.monotonic()
    scope = INSTALL_SCOPES.get(tier, "python")
    install = run_stage(Stage("install", "what the tests need", ((INSTALLER, scope),)))
    if install.outcome is not Outcome.PASSED:
        return report([install], ["all stages"], install.duration_s)
    if any(stage.seeded for stage in stages):
        seed_file.parent.mkdir(parents=True, exist_ok=True)
        seed_file.write_text(str(first_seed))
        print(f"The seeds start at {first_seed}; --first-seed {first_seed} repeats them.")
    results = run_stages(stages, ROOT, resume=options.resume)
    omitted = not_selected(plan(table, known, []), stages)
    return report([install, *results], omitted, time.monotonic() - started_s)


def plan(table: Table, known: Durations, areas: list[str]) -> Table:
    """Order each stage's files. Limit the long tier to these areas, if any, and cut it."""
    planned = {tier: list(map(known.slowest_first, stages)) for tier, stages in table.items()}
    long = in_areas(planned["long"], areas) if areas else planned["long"]
    return planned | {"long": [shard for stage in long for shard in known.shards(stage)]}


def select(table: Table, tier: str | None, patterns: list[str]) -> list[Stage]:
    """Return a tier's stages, or those that match. Without a tier, a pattern searches all tiers."""
    if not patterns:
        return table[tier or "default"]
    stages = {stage.name: stage for name in ([tier] if tier else table) for stage in table[name]}
    wanted = set()
    for pattern in patterns:
        names = {name for name, one in stages.items() if fnmatch.filter((name, one.suite), pattern)}
        if not names:
            raise LookupError(f"no stage matches {pattern!r}; choose from {', '.join(stages)}")
        wanted |= names
    return [stage for name, stage in stages.items() if name in wanted]


def listing(stages: list[Stage], known: Durations) -> list[str]:
    """Describe each stage with its expected duration, and end with their total."""
    lines, total_s, unknown, assumed = [], 0.0, 0, 0
    for stage in stages:
        estimate, text = known.estimate(stage), stage.description
        if stage.in_background and len(stages) > 1:
            text += "; in the background"
        elif estimate.seconds is None:
            unknown += 1
        else:
            total_s += estimate.seconds
            assumed += estimate.unmeasured_files
        if count := estimate.unmeasured_files:
            text += f"; unmeasured files: {count}, counted as {durations.default_s(stage)} s each"
        duration = "unmeasured" if estimate.seconds is None else minutes(estimate.seconds)
        lines.append(f"{stage.name:19}{duration:>12}  {text}")
    remarks = ["without the installation and the stages in the background"]
    if unknown:
        remarks.append(f"unmeasured stages left out: {unknown}")
    if assumed:
        remarks.append(f"unmeasured files: {assumed}")
    return [*lines, f"{'in total':19}{minutes(total_s)}  {'; '.join(remarks)}"]


def not_selected(table: Table, selected: list[Stage]) -> list[str]:
    """Describe the stages that a run leaves out."""
    lines = []
    if any(stage not in selected for stage in table["long"]):  # that tier has all tests of CI
        lines += [
            f"{one.name}{'' if one in table['default'] else ' (--ci)'}: {one.description}"
            for one in table["ci"]
            if one not in selected
        ]
    for tier in ("long", "campaigns"):
        if others := [one for one in table[tier] if one not in (*selected, *table["ci"])]:
            lines.append(f"{len(others)} stages of --{tier}, which --{tier} --list names")
    return lines


def _first_seed(options: argparse.Namespace, last_run: Path) -> int:
    if options.first_seed is not None:
        return options.first_seed
    if options.resume and last_run.exists():
        return int(last_run.read_text())
    return random.choice(FRESH_SEEDS)


def _validate(
    parser: argparse.ArgumentParser, options: argparse.Namespace, others: list[str]
) -> None:
    if others:
        parser.error(f"{others[0]}: pytest's arguments cannot be combined with a tier or a stage")
    if options.area and options.tier not in (None, "long"):
        parser.error(f"--area selects from the long tier; remove --{options.tier}")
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
    add(
        "--area",
        action="append",
        default=[],
        choices=AREAS,
        metavar="NAME",
        help=f"the long tier's tests of this area: {', '.join(AREAS)}",
    )
    add("--resume", action="store_true", help="skip what has passed on the same inputs")
    add("--first-seed", type=int, metavar="N", help="of --long and --campaigns; random by default")
    instead = parser.add_mutually_exclusive_group().add_argument
    instead("--list", action="store_true", help="list the stages and their durations; run nothing")
    instead(
        "--save-durations",
        action="store_true",
        help=f"copy the durations of this checkout's runs into {durations.TABLE}; run nothing",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
