"""The stages of each tier, cheapest first. tests/README.md says where a test belongs."""

import os
import tomllib
from collections.abc import Iterator
from dataclasses import replace

from tests.tiers.stage import ROOT, Access, Pytest, Stage, cores

OLDER_PYTHONS = ("3.11", "3.14")
"""Nodes run on their distribution's Python."""
JOURNEYS = "tests/journeys/test_journeys.py"
APPLICATIONS = "tests/journeys/applications/test_applications.py"
RESTORE_POINTS = "tests/journeys/applications/test_restore_points.py"
PROJECT_DATA = "tests/journeys/applications/test_data.py"
IPVS = "tests/guest/test_ipvs.py"
TWO_NODES = "tests/e2e/two_nodes"
LOOPBACK_SWARM = (
    "tests/e2e/workloads/test_quickstart.py::test_hello_process_runs_as_processes_without_an_engine"
)
FEATURES = tuple(
    f"tests/e2e/{file}::{test}"
    for file, tests in tomllib.loads((ROOT / "tests/tiers/features.toml").read_text()).items()
    for test in tests.values()
)
GUARDS = ("tests/guards", "tests/operator_sim/test_guards.py")
NOT_UNIT = ("tests/e2e", "tests/guest", JOURNEYS, APPLICATIONS, RESTORE_POINTS, PROJECT_DATA)
ONLY_UNIT = tuple(f"--ignore={path}" for path in NOT_UNIT)
FEW_EXAMPLES = (*ONLY_UNIT, "--hypothesis-profile=quick")
VIRTUAL_TIME = ("tests/simulation", "tests/operator_sim")
SLOWER = "slow or system or engine or hosts"
FAST = f"not ({SLOWER} or long)"
HOSTS = ("root", "dockerd")

SIMULATIONS = {
    # name: its options, seeds in the default tier, long shards
    "gossip": (("--gossip",), 4, 1),
    "raft": (("--raft",), 4, 2),
    "operator": (("--operator",), 20, 4),
    "swarm": ((), 2, 10),
}
LONG_SEEDS = 2000
"""Of each simulation."""
UNIT_SHARDS = 6
END_TO_END_SHARDS = {
    "backups": 2,
    "control_plane": 2,
    "data": 3,
    "deployments": 2,
    "networking": 4,
    "standby": 3,
    "upgrade": 2,
    "workloads": 3,
}
"""Any other folder of tests/e2e is one shard."""
MORE_EXAMPLES = {
    "SWARMPY_RANDOM_EXAMPLES": "1",
    "SWARMPY_CHAOS_SEEDS": "800",
    "SWARMPY_TEST_ALL_LOOKS": "1",
    "SWARMPY_TEST_COMPOSE_SEEDS": "15",
}


def tiers(first_seed: int) -> dict[str, list[Stage]]:
    """Return the stages of each tier. The long tier's simulations start at `first_seed`."""
    static = Stage("static", "format, lint, generated code and types", (("scripts/check",),))
    unit = Stage("unit", "fast unit tests", (_fast_tests(),))
    loopback = Stage(
        "loopback",
        "a real swarm on loopback that deploys a stack and answers",
        (Pytest((LOOPBACK_SWARM,), access=Access.USER),),
    )
    seeds = Stage(
        "seeds",
        "a few fixed seeds of each simulation",
        tuple(_simulate(options, 0, _seeds(few)) for options, few, _ in SIMULATIONS.values()),
        in_background=True,
    )
    frontend = Stage(
        "frontend",
        "the dashboard's types, lint and built assets",
        (("scripts/build-dashboard", "--check"),),
        needs=("npm",),
    )
    report = ("--cov=swarmpy", "--cov-report=term:skip-covered", "--cov-report=html:build/coverage")
    coverage = Pytest(("tests",), "not long", options=(*ONLY_UNIT, *report))
    return {
        "quick": [static, unit],
        "default": [seeds, static, loopback, unit],
        "ci": [loopback, unit, *_in_background(static, frontend), *_ci_stages(seeds)],
        "long": [
            static,
            frontend,
            seeds,
            *_unit_shards(),
            *_other_shards(),
            *_end_to_end_shards(),
            *_seed_shards(first_seed),
        ],
        "coverage": [Stage("coverage", "unit tests with a coverage report", (coverage,))],
    }


def files_in(*paths: str) -> list[str]:
    """Return the test files at or below these paths."""
    found = (file for path in paths for file in (ROOT / path, *(ROOT / path).rglob("test_*.py")))
    return sorted(str(file.relative_to(ROOT)) for file in found if file.is_file())


def _in_background(*stages: Stage) -> Iterator[Stage]:
    return (replace(stage, in_background=True) for stage in stages)


def _ci_stages(seeds: Stage) -> Iterator[Stage]:
    slower = f"({SLOWER}) and not long"
    real_time = (*FEW_EXAMPLES, *(f"--ignore={path}" for path in VIRTUAL_TIME))
    yield seeds
    yield Stage(
        "simulations",
        "slow tests of swarms in virtual time",
        (Pytest(VIRTUAL_TIME, slower, Access.USER, (*FEW_EXAMPLES, "--timeout=1800")),),
        in_background=True,
    )
    yield _kernel("kernel", "not long", ("tests/guest",))
    yield Stage(
        "unit-slow",
        "other unit tests that are slow, or need root or other programs",
        (Pytest(("tests",), slower, options=real_time),),
    )
    yield _journeys("journeys", "not long", JOURNEYS, APPLICATIONS, RESTORE_POINTS, PROJECT_DATA)
    yield Stage(
        "features",
        "one end-to-end test of each feature",
        (Pytest(FEATURES, options=("--no-loadscope-reorder",)),),
        needs=HOSTS,
    )


def _unit_shards() -> Iterator[Stage]:
    files = sorted(set(files_in("tests")) - set(files_in(*NOT_UNIT, *GUARDS)))
    data = []
    for name, part in _split("unit", files, UNIT_SHARDS):
        data.append(f"build/test/{name}.coverage")
        yield Stage(
            name,
            "a part of all unit tests, with random examples and coverage",
            (Pytest(part, options=("--cov=swarmpy", "--cov-report=")),),
            {**MORE_EXAMPLES, "COVERAGE_FILE": str(ROOT / data[-1])},
        )
    steps = (
        ("combine", "--keep", *data),
        ("report", "--skip-covered"),
        ("html", "-dbuild/coverage"),
    )
    yield Stage(
        "unit-coverage",
        "the coverage report of those shards",
        tuple((".venv/bin/coverage", *step) for step in steps),
        {"COVERAGE_FILE": "build/test/all.coverage"},
    )


def _other_shards() -> Iterator[Stage]:
    yield Stage(
        "wheels",
        "the pinned dependencies have wheels for every platform",
        ((".venv/bin/python", "scripts/update-constraints", "--check"),),
    )
    yield Stage(
        "packages", "the wheel and the sdist install and deploy", (("scripts/build-release",),)
    )
    yield Stage("site", "the manual builds without a broken link", (("scripts/build-docs",),))
    actionlint = ".tools/actionlint/bin/actionlint"
    yield Stage("workflow", "the GitHub Actions workflow", ((actionlint,),), needs=(actionlint,))
    for version in OLDER_PYTHONS:
        python = f".tools/python{version}/bin/python"
        yield Stage(f"python-{version}", "fast unit tests", (_fast_tests(python),), needs=(python,))
    compiled = ("--import-mode=importlib", "--override-ini=pythonpath=build/compiled .")
    yield Stage(
        "compiled-ingress",
        "the ingress tests on compiled code",
        (
            (".venv/bin/python", "scripts/compile", "build/compiled"),
            Pytest(("tests/ingress",), "not interpreted", options=compiled),
        ),
        MORE_EXAMPLES,
        needs=("cc",),
    )
    engine_tests = (
        "tests/conformance",
        "tests/runtime/docker",
        "tests/e2e/workloads/test_pods.py",
        "tests/e2e/networking/test_dns.py",
        "tests/e2e/dockerapi/test_engine_routes.py",
    )
    yield Stage(
        "system-engine",
        "tests of the runtime on the distribution's Docker Engine",
        (Pytest(engine_tests, "engine and not long"),),
        {"SWARMPY_TEST_ENGINE": "system"},
        needs=HOSTS,
    )
    yield Stage(
        "guards",
        "removing a safeguard makes a test or a seed fail",
        (Pytest(GUARDS, options=("--maxschedchunk=1",), distribution="load"),),
    )
    yield _kernel("kernel-ipvs", "", (IPVS,))
    yield _kernel("kernel-others", "", tuple(x for x in files_in("tests/guest") if x != IPVS))
    yield _journeys("all-journeys", "", JOURNEYS)
    yield _journeys("applications", "", APPLICATIONS, PROJECT_DATA)
    yield _journeys("restore-points", "", RESTORE_POINTS)
    yield Stage(
        "two-nodes",
        "two nodes with nftables, IPVS and one of each, in a QEMU guest",
        (Pytest((TWO_NODES,)),),
        needs=(*HOSTS, "qemu-system-x86_64", "cc"),
    )


def _end_to_end_shards() -> Iterator[Stage]:
    areas: dict[str, list[str]] = {}
    for file in sorted(set(files_in("tests/e2e")) - set(files_in(TWO_NODES))):
        area = file.split("/")[2].removeprefix("test_").removesuffix(".py")
        areas.setdefault(area, []).append(file)
    for area, files in areas.items():
        prefix = f"e2e-{area.replace('_', '-')}"
        for name, part in _split(prefix, files, END_TO_END_SHARDS.get(area, 1)):
            yield Stage(name, "end-to-end tests", (Pytest(part),), MORE_EXAMPLES, needs=HOSTS)


def _seed_shards(first_seed: int) -> Iterator[Stage]:
    campaign = ("scripts/sandbox", ".venv/bin/python", "-m", "tests.e2e.kill_campaign")
    for members in (3, 5):
        yield Stage(
            f"kill-campaign-{members}",
            f"100 faults among {members} real managers, seed {first_seed}",
            ((*campaign, "--faults=100", f"--members={members}", f"--seed={first_seed}"),),
            needs=("root",),
            seeded=True,
        )
    for name, (options, _, shards) in SIMULATIONS.items():
        count = -(-_seeds(LONG_SEEDS) // shards)
        for index in range(shards):
            first = first_seed + index * count
            yield Stage(
                f"sim-{name}-{index + 1}",
                f"seeds {first} to {first + count - 1}",
                (_simulate(options, first, count),),
                seeded=True,
            )


def _split(name: str, files: list[str], count: int) -> Iterator[tuple[str, tuple[str, ...]]]:
    for index in range(min(count, len(files))):
        yield (f"{name}-{index + 1}" if count > 1 else name), tuple(files[index::count])


def _fast_tests(python: str = Pytest.python) -> Pytest:
    return Pytest(("tests",), FAST, Access.USER, FEW_EXAMPLES, python=python)


def _kernel(name: str, markers: str, paths: tuple[str, ...]) -> Stage:
    return Stage(
        name,
        "IPVS and other kernel features, in a QEMU guest",
        (
            # An emulated processor would need a minute for this.
            (".venv/bin/python", "-m", "compileall", "-q", "swarmpy"),
            Pytest(paths, markers, Access.GUEST),
        ),
        {"GUEST_TIMEOUT_S": "2400"},
        needs=("root", "qemu-system-x86_64"),
    )


def _journeys(name: str, markers: str, *files: str) -> Stage:
    rows = Pytest(files, markers, options=("--maxschedchunk=1",), distribution="load")
    return Stage(name, "applications under SwarmPy and Docker Compose", (rows,), needs=HOSTS)


def _seeds(default: int) -> int:
    return int(os.environ.get("SWARMPY_SIM_SEEDS", default))


def _simulate(options: tuple[str, ...], first: int, count: int) -> tuple[str, ...]:
    seeds = (f"--first={first}", f"--seeds={count}", f"--processes={cores()}")
    return ("scripts/sim", *options, *seeds)
