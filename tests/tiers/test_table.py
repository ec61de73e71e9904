"""Every test belongs to a tier of scripts/test, and every long test to an area."""

import re
import tomllib
from dataclasses import replace
from itertools import compress, product

import pytest
import yaml

from tests import conftest
from tests.tiers import __main__ as command
from tests.tiers.areas import AREAS, in_areas, matching
from tests.tiers.durations import Durations
from tests.tiers.inputs import Checkout
from tests.tiers.stage import ROOT, Access, Pytest
from tests.tiers.table import (
    FEATURES,
    LOOPBACK_SWARM,
    NOT_UNIT,
    SLOWER_MARKERS,
    files_in,
    tiers,
)

SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]
MARKERS = [line.partition(":")[0] for line in SETTINGS["markers"] if "(count)" not in line]
NEUTRAL_OPTIONS = (
    *("--cov", "--hypothesis-profile", "--import-mode", "--override-ini=pythonpath", "--timeout"),
)
"""The options that select no tests."""
IN_JOURNEYS = {"backups", "compose", "data"}
TOO_SLOW = {"platforms", "manual", "two_nodes"}
"""Their shortest test takes minutes, for an emulator or for an installation over SSH."""


@pytest.fixture(scope="module")
def table():
    return command.plan(tiers(first_seed=5000), Durations(ROOT), areas=[])


@pytest.fixture(scope="module")
def checkout():
    return Checkout(ROOT)


def pytest_runs(stages):
    return [stage.pytest for stage in stages if stage.pytest]


def whole_files(run):
    assert all(one.startswith(NEUTRAL_OPTIONS) for one in run.options), (
        "select by paths and markers"
    )
    return set(run.paths)


def left_out(runs, without=()):
    """Return the files in which a test that has none of these markers might not run."""
    selections = [(run.markers or "True", whole_files(run)) for run in runs]
    files, missing = set(files_in("tests")), set()
    for values in product((False, True), repeat=len(MARKERS)):
        if set(compress(MARKERS, values)).isdisjoint(without):
            marked = dict(zip(MARKERS, values, strict=True))
            missing |= files.difference(
                *(one for test, one in selections if eval(test, {}, marked))
            )
    return missing


@pytest.mark.parametrize(
    ("tier", "without", "others"),
    [
        ("long", (), ()),
        ("default", ("slow", "long", "system", "engine", "hosts"), NOT_UNIT),
        ("quick", ("slow", "long", "system", "engine", "hosts"), NOT_UNIT),
    ],
)
def test_a_tier_runs_all_of_its_tests(table, tier, without, others):
    assert left_out(pytest_runs(table[tier]), without) == set(files_in(*others))


def test_ci_runs_all_tests_that_are_neither_long_nor_end_to_end(table, checkout):
    runs, end_to_end = pytest_runs(table["ci"]), set(files_in("tests/e2e"))
    assert left_out(runs, ("long", *SLOWER_MARKERS)) == end_to_end
    assert not checkout.with_markers(left_out(runs, ("long",)) - end_to_end, SLOWER_MARKERS)


@pytest.mark.parametrize("change", [{"paths": files_in("tests/raft")}, {"markers": "slow"}])
def test_an_omission_is_noticed(table, change):
    runs = [replace(run, **change) for run in pytest_runs(table["long"])]
    assert left_out(runs) >= set(files_in("tests/store"))


def test_markers_are_set_in_a_way_that_the_table_can_find():
    """It looks for `mark.NAME` in the text of a test file and of what that imports."""
    hidden = re.compile(r"""add_marker\(["']|getattr\((pytest\.)?mark\b|\bmark as\b""")
    modules = (ROOT / "tests").rglob("*.py")
    found = [path for path in modules if hidden.search(path.read_text())]
    assert found == [ROOT / "tests/conftest.py"]  # for `sample`, which is searched for too


def test_every_long_test_is_in_an_area(table, checkout):
    long = {*files_in(*NOT_UNIT), *checkout.with_markers(files_in("tests"), ["long", "sample"])}
    selected = {file for stage in in_areas(table["long"], AREAS) for file in stage.files}
    assert long - selected == set(), "add these files to tests/tiers/areas.toml"


def test_every_path_of_an_area_has_tests():
    files = files_in("tests")
    assert [path for paths in AREAS.values() for path in paths if not matching(files, path)] == []


def test_an_area_selects_its_files_in_every_stage_that_has_them(table):
    stages = in_areas(table["long"], ["ingress", "dashboard"])
    assert {stage.suite for stage in stages} >= {"all-unit", "compiled-ingress", "e2e"}
    files = {file for stage in stages for file in stage.files}
    assert files >= set(files_in("tests/ingress", "tests/e2e/dashboard"))
    assert files.isdisjoint(files_in("tests/raft", "tests/e2e/upgrade"))


def test_the_cases_outside_a_sample_are_long():
    class Case(list):
        add_marker = list.append

        def __init__(self, nodeid, marker):
            self.nodeid = nodeid
            self.get_closest_marker = {"sample": marker}.get

    sampled = [Case(f"test_a[{index}]", pytest.mark.sample(3)) for index in range(5)]
    others = [Case("test_b[0]", pytest.mark.sample(3)), Case("test_c[0]", None)]
    conftest.apply_samples([*sampled, *others])
    assert (sampled, others) == ([[], ["long"], [], ["long"], []], [[], []])


def test_a_selection_by_name_is_refused():
    with pytest.raises(AssertionError, match="by paths and markers"):
        left_out([Pytest(("tests",), options=("-knot seed",))])


def test_the_default_tier_needs_no_privileges_and_is_part_of_ci(table):
    assert {run.access for run in pytest_runs(table["default"])} == {Access.USER}
    assert all(stage in table["ci"] and not stage.needs for stage in table["default"])


def test_a_name_means_one_stage(table):
    named = {}
    for stage in (stage for stages in table.values() for stage in stages):
        assert named.setdefault(stage.name, stage) == stage


def test_each_end_to_end_folder_has_a_feature_test_that_exists():
    for test in (LOOPBACK_SWARM, *FEATURES):
        file, name = test.split("::")
        assert f"def {name}(" in (ROOT / file).read_text()
    areas = {path.parent.name for path in ROOT.glob("tests/e2e/*/test_*.py")}
    assert areas - {test.split("/")[2] for test in FEATURES} <= IN_JOURNEYS | TOO_SLOW


def test_the_scheduled_workflow_runs_every_campaign(table):
    workflow = yaml.safe_load((ROOT / ".github/workflows/campaigns.yml").read_text())
    matrix = workflow["jobs"]["campaign"]["strategy"]["matrix"]
    assert matrix["stage"] == [stage.name for stage in table["campaigns"]]


def test_the_only_fresh_seeds_of_a_release_are_500_of_the_operator(monkeypatch):
    monkeypatch.delenv("SWARMPY_SIM_SEEDS", raising=False)
    [stage] = [stage for stage in tiers(first_seed=5000)["long"] if stage.seeded]
    assert {"--operator", "--first=5000", "--seeds=500"} < set(stage.commands[0])
