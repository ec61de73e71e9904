"""The stages of each tier, cheapest first. tests/README.md says where a test belongs."""

import os
import subprocess
import tomllib
from collections.abc import Iterator
from dataclasses import replace

from tests.tiers.inputs import Checkout
from tests.tiers.stage import PYTHON, ROOT, Access, Pytest, Stage, cores

JOURNEYS = (
    "tests/journeys/test_journeys.py",
    "tests/journeys/applications",
)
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
GUARDS = "tests/guards"
NOT_UNIT = ("tests/e2e", "tests/guest", *JOURNEYS)
WITHOUT_TIMEOUTS = ("tests/core", "tests/simulation", "tests/operator_sim")
"""Pure functions, and swarms in virtual time. These tests can run in the background."""
SLOWER_MARKERS = ("slow", "system", "engine", "hosts")
SLOWER = f"({' or '.join(SLOWER_MARKERS)}) and not long"
FAST = f"not ({' or '.join(SLOWER_MARKERS)} or long)"
FEW_EXAMPLES = "--hypothesis-profile=quick"
PATIENT = "--timeout=7200"
"""A stage in the background may get almost no processor time while another stage runs."""
HOSTS = ("root", "dockerd")

SIMULATIONS = {
    # name: its options, and its seeds in the default tier
    "gossip": (("--gossip",), 4),
    "raft": (("--raft",), 4),
    "operator": (("--operator",), 20),
    "swarm": ((), 2),
}
RELEASE_SEEDS = 500
"""Of the operator."""
CAMPAIGN_SEEDS = 2000
"""Of each simulation."""
MORE_EXAMPLES = {
    "SWARMPY_RANDOM_EXAMPLES": "1",
    "SWARMPY_TEST_ALL_LOOKS": "1",
    "SWARMPY_TEST_COMPOSE_SEEDS": "15",
}


def tiers(first_seed: int) -> dict[str, list[Stage]]:
    """Return the stages of each tier, before they are cut into shards.

    Stages in the background start where they are listed, and run one after another.
    """
    checkout = Checkout(ROOT)
    units = files_in("tests", without=NOT_UNIT)
    virtual = files_in(*WITHOUT_TIMEOUTS)
    real_time = tuple(file for file in units if file not in virtual)
    static = Stage(
        "static",
        "format, lint, generated code and types",
        (("scripts/check",),),
        reads=("*.py", "*.pyi", "*.toml"),
    )
    frontend = Stage(
        "frontend",
        "the dashboard's types, lint and built assets",
        (("scripts/build-dashboard", "--check"),),
        needs=("npm",),
        reads=(),
    )
    seeds = Stage(
        "seeds",
        "a few fixed seeds of each simulation",
        tuple(_simulate(options, 0, _seeds(few)) for options, few in SIMULATIONS.values()),
        reads=("scripts/sim",),
    )
    loopback = _tests(
        "loopback",
        "a real swarm on loopback that deploys a stack and answers",
        Pytest((LOOPBACK_SWARM,), access=Access.USER),
    )
    unit = _tests("unit", "fast unit tests", Pytest(real_time, FAST, Access.USER, (FEW_EXAMPLES,)))
    logic = _tests(
        "logic",
        "fast tests of decisions and of swarms in virtual time",
        Pytest(virtual, FAST, Access.USER, (FEW_EXAMPLES, PATIENT)),
    )
    report = ("--cov=swarmpy", "--cov-report=term:skip-covered", "--cov-report=html:build/coverage")
    coverage = Stage(
        "coverage",
        "unit tests with a coverage report",
        pytest=Pytest(units, "not long", options=report),
    )
    default = [*_in_background(static, seeds, logic), loopback, unit]
    return {
        "quick": [static, unit, logic],
        "default": default,
        "ci": [*default, *_in_background(frontend), *_ci_stages(checkout, real_time, virtual)],
        "long": [
            static,
            frontend,
            *_release_checks(),
            *_long_unit_stages(real_time),
            *_in_background(seeds, *_long_simulations(virtual, first_seed)),
            *_long_system_stages(checkout),
        ],
        "campaigns": [*_campaigns(first_seed), coverage],
        "coverage": [coverage],
    }


def files_in(*paths: str, without: tuple[str, ...] = ()) -> tuple[str, ...]:
    """Return the test files at or below these paths."""
    found = {
        str(file).removeprefix(f"{ROOT}/")
        for path in paths
        for file in (ROOT / path, *(ROOT / path).rglob("test_*.py"))
        if file.is_file()
    }
    if without:
        found -= set(files_in(*without))
    return tuple(sorted(found))


def _in_background(*stages: Stage) -> Iterator[Stage]:
    return (replace(stage, in_background=True) for stage in stages)


def _tests(
    name: str,
    description: str,
    pytest: Pytest,
    environment: dict[str, str] | None = None,
    needs: tuple[str, ...] = (),
) -> Stage:
    return Stage(name, description, (), pytest, environment or {}, needs, reads=())


def _ci_stages(
    checkout: Checkout, real_time: tuple[str, ...], virtual: tuple[str, ...]
) -> Iterator[Stage]:
    # Most files have no slower test, and need not be collected
    slow_virtual = checkout.with_markers(virtual, SLOWER_MARKERS)
    slow_real_time = checkout.with_markers(real_time, SLOWER_MARKERS)
    simulations = _tests(
        "simulations",
        "slow tests of decisions and of swarms in virtual time",
        Pytest(slow_virtual, SLOWER, Access.USER, (FEW_EXAMPLES, PATIENT)),
    )
    yield from _in_background(simulations)
    yield _kernel("kernel", "not long", files_in("tests/guest"))
    yield _tests(
        "unit-slow",
        "other unit tests that are slow, or need root or other programs",
        Pytest(slow_real_time, SLOWER, options=(FEW_EXAMPLES,)),
    )
    yield _journeys("journeys", "not long")
    yield _tests("features", "one end-to-end test of each feature", Pytest(FEATURES), needs=HOSTS)


def _release_checks() -> Iterator[Stage]:
    actionlint = ".tools/actionlint/bin/actionlint"
    yield Stage(
        "workflow",
        "the GitHub Actions workflows",
        ((actionlint,),),
        needs=(actionlint,),
        reads=(".github/*",),
    )
    yield Stage("site", "the manual builds without a broken link", (("scripts/build-docs",),))
    yield Stage(
        "wheels",
        "the pinned dependencies have wheels for every platform",
        ((PYTHON, "scripts/update-constraints", "--check"),),
        reads=(),
    )
    # It builds the last commit instead of the working tree, so its pass must name that commit.
    yield Stage(
        "packages",
        f"the wheel and the sdist of {_last_commit()} install and deploy",
        (("scripts/build-release",),),
        reads=(),
    )


def _last_commit() -> str:
    command = ("git", "rev-parse", "--short", "HEAD")
    try:
        return subprocess.check_output(command, cwd=ROOT, stderr=subprocess.PIPE, text=True).strip()
    except OSError, subprocess.CalledProcessError:
        return "the last commit"


def _long_unit_stages(real_time: tuple[str, ...]) -> Iterator[Stage]:
    guards = files_in(GUARDS)
    yield _tests(
        "all-unit",
        "unit tests, with random examples",
        Pytest(tuple(file for file in real_time if file not in guards)),
        MORE_EXAMPLES,
    )
    compiled = ("--import-mode=importlib", "--override-ini=pythonpath=build/compiled .")
    yield Stage(
        "compiled-ingress",
        "the ingress tests on compiled code",
        ((PYTHON, "scripts/compile", "build/compiled"),),
        Pytest(files_in("tests/ingress"), "not interpreted", options=compiled),
        MORE_EXAMPLES | {"SWARMPY_CHAOS_SEEDS": "800"},  # all-unit would find the same faults
        needs=("cc",),
        reads=(),
    )
    yield _tests(
        "guards",
        "removing a safeguard makes a test fail",
        Pytest(guards, keeps_files_together=False),
    )


def _long_simulations(virtual: tuple[str, ...], first_seed: int) -> Iterator[Stage]:
    yield _tests(
        "all-simulations",
        "decisions and swarms in virtual time, with random examples",
        Pytest(virtual, options=(PATIENT,), keeps_files_together=False),
        MORE_EXAMPLES,
    )
    yield _fresh_seeds("operator-seeds", "operator", first_seed, RELEASE_SEEDS)


def _long_system_stages(checkout: Checkout) -> Iterator[Stage]:
    engine_tests = files_in(
        "tests/conformance",
        "tests/runtime/docker",
        "tests/e2e/workloads/test_pods.py",
        "tests/e2e/networking/test_dns.py",
        "tests/e2e/dockerapi/test_engine_routes.py",
    )
    yield _tests(
        "system-engine",
        "tests of the runtime on the distribution's Docker Engine",
        Pytest(checkout.with_markers(engine_tests, ["engine"]), "engine and not long"),
        {"SWARMPY_TEST_ENGINE": "system"},
        needs=HOSTS,
    )
    yield _kernel("kernel-ipvs", "", (IPVS,))
    yield _kernel("kernel-others", "", files_in("tests/guest", without=(IPVS,)))
    yield _journeys("all-journeys", "")
    yield _tests(
        "two-nodes",
        "two nodes with nftables, IPVS and one of each, in a QEMU guest",
        Pytest(files_in(TWO_NODES)),
        needs=(*HOSTS, "qemu-system-x86_64", "cc"),
    )
    end_to_end = Pytest(files_in("tests/e2e", without=(TWO_NODES,)))
    yield _tests("e2e", "end-to-end tests", end_to_end, MORE_EXAMPLES, needs=HOSTS)


def _campaigns(first_seed: int) -> Iterator[Stage]:
    campaign = ("scripts/sandbox", PYTHON, "-m", "tests.e2e.kill_campaign")
    for members in (3, 5):
        yield Stage(
            f"kill-campaign-{members}",
            f"100 faults among {members} real managers, seed {first_seed}",
            ((*campaign, "--faults=100", f"--members={members}", f"--seed={first_seed}"),),
            needs=("root",),
            reads=("tests/e2e/kill_campaign.py",),
            seeded=True,
        )
    for name in SIMULATIONS:
        yield _fresh_seeds(f"sim-{name}", name, first_seed, CAMPAIGN_SEEDS)


def _fresh_seeds(name: str, simulation: str, first: int, default_count: int) -> Stage:
    (options, _), count = SIMULATIONS[simulation], _seeds(default_count)
    return Stage(
        name,
        f"{simulation} seeds {first} to {first + count - 1}",
        (_simulate(options, first, count),),
        reads=("scripts/sim",),
        seeded=True,
    )


def _kernel(name: str, markers: str, files: tuple[str, ...]) -> Stage:
    return Stage(
        name,
        "IPVS and other kernel features, in a QEMU guest",
        # An emulated processor would need a minute for this.
        ((PYTHON, "-m", "compileall", "-q", "swarmpy"),),
        Pytest(files, markers, Access.GUEST),
        {"GUEST_TIMEOUT_S": "2400"},
        needs=("root", "qemu-system-x86_64"),
        reads=(),
    )


def _journeys(name: str, markers: str) -> Stage:
    rows = Pytest(files_in(*JOURNEYS), markers, keeps_files_together=False)
    return _tests(name, "applications under SwarmPy and Docker Compose", rows, needs=HOSTS)


def _seeds(default: int) -> int:
    return int(os.environ.get("SWARMPY_SIM_SEEDS", default))


def _simulate(options: tuple[str, ...], first: int, count: int) -> tuple[str, ...]:
    seeds = (f"--first={first}", f"--seeds={count}", f"--processes={cores()}")
    return ("scripts/sim", *options, *seeds)
