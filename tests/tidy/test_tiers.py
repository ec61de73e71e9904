"""Every test belongs to a tier of scripts/test, and a run reports what really happened."""

import re
import signal
import subprocess
import sys
import tomllib
from dataclasses import replace
from itertools import compress, product

import pytest

from tests import conftest
from tests.tiers import __main__ as command
from tests.tiers.stage import ROOT, Access, Pytest, Stage
from tests.tiers.table import (
    FEATURES,
    LONG_SEEDS,
    LOOPBACK_SWARM,
    NOT_UNIT,
    SIMULATIONS,
    files_in,
    tiers,
)

SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]["ini_options"]
MARKERS = [line.partition(":")[0] for line in SETTINGS["markers"] if "(count)" not in line]
NEUTRAL_OPTIONS = (
    *("--cov", "--hypothesis-profile", "--import-mode", "--override-ini=pythonpath"),
    *("--maxschedchunk", "--no-loadscope-reorder", "--timeout"),
)
"""The options that select no tests."""
IN_JOURNEYS = {"backups", "compose", "data"}
TOO_SLOW = {"platforms", "manual", "two_nodes"}
"""Their shortest test takes minutes, for an emulator or for an installation over SSH."""
TIERS = tiers(first_seed=5000)


def pytest_runs(stages):
    return [step for stage in stages for step in stage.steps if isinstance(step, Pytest)]


def whole_files(run):
    others = [one for one in run.options if not one.startswith(NEUTRAL_OPTIONS)]
    assert all(one.startswith("--ignore=") for one in others), "select by paths and markers"
    ignored = files_in(*(one.removeprefix("--ignore=") for one in others))
    return set(files_in(*run.paths)) - set(ignored)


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
        ("ci", ("long",), ("tests/e2e",)),
        ("default", ("slow", "long", "system", "engine", "hosts"), NOT_UNIT),
        ("quick", ("slow", "long", "system", "engine", "hosts"), NOT_UNIT),
    ],
)
def test_a_tier_runs_all_of_its_tests(tier, without, others):
    assert left_out(pytest_runs(TIERS[tier]), without) == set(files_in(*others))


@pytest.mark.parametrize("change", [{"options": ("--ignore=tests/store",)}, {"markers": "slow"}])
def test_an_omission_is_noticed(change):
    runs = [replace(run, **change) for run in pytest_runs(TIERS["long"])]
    assert left_out(runs) >= set(files_in("tests/store"))


def test_the_cases_outside_a_sample_are_long():
    class Case(list):
        add_marker = list.append

        def __init__(self, nodeid, marker):
            self.nodeid = nodeid
            self.get_closest_marker = {"sample": marker}.get

    sampled = [Case(f"test_a[{index}]", pytest.mark.sample(3)) for index in range(5)]
    others = [Case("test_b[0]", pytest.mark.sample(3)), Case("test_c[0]", None)]
    conftest.pytest_collection_modifyitems([*sampled, *others])
    assert (sampled, others) == ([[], ["long"], [], ["long"], []], [[], []])


def test_a_selection_by_name_is_refused():
    with pytest.raises(AssertionError, match="by paths and markers"):
        left_out([Pytest(("tests",), options=("-knot seed",))])


def test_the_default_tier_needs_no_privileges_and_is_part_of_ci():
    assert {run.access for run in pytest_runs(TIERS["default"])} == {Access.USER}
    assert all(stage in TIERS["ci"] and not stage.needs for stage in TIERS["default"])


def test_a_name_means_one_stage():
    named = {}
    for stage in (stage for stages in TIERS.values() for stage in stages):
        assert named.setdefault(stage.name, stage) == stage


def test_each_area_has_a_feature_test_that_exists():
    for test in (LOOPBACK_SWARM, *FEATURES):
        file, name = test.split("::")
        assert f"def {name}(" in (ROOT / file).read_text()
    areas = {path.parent.name for path in ROOT.glob("tests/e2e/*/test_*.py")}
    assert areas - {test.split("/")[2] for test in FEATURES} <= IN_JOURNEYS | TOO_SLOW


@pytest.mark.parametrize("simulation", SIMULATIONS)
def test_the_shards_of_a_simulation_run_each_seed_once(simulation, monkeypatch):
    monkeypatch.delenv("SWARMPY_SIM_SEEDS", raising=False)
    seeds = []
    for stage in command.select(tiers(5000), "long", [f"sim-{simulation}-*"]):
        first, count, _ = map(int, re.findall(r"\d+", " ".join(stage.steps[0])))
        seeds += range(first, first + count)
    assert seeds == list(range(5000, 5000 + LONG_SEEDS))


# --- The runner, in a checkout whose stages are shell commands


@pytest.fixture
def stages():
    return []


@pytest.fixture
def run(tmp_path, monkeypatch, stages):
    """Return a function that gives the exit code, the installer's scope and the stages that ran."""
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text("build\nlog\n")
    installer = tmp_path / command.INSTALLER
    installer.parent.mkdir()
    installer.write_text('#!/bin/sh\necho "$1" >log\n[ ! -e offline ]\n')
    installer.chmod(0o755)

    def table(seed):
        shards = [replace(shell(f"seed-{seed}"), name="shard", seeded=True)]
        return dict.fromkeys(TIERS, stages) | {"ci": [*stages, shell("extra")], "long": shards}

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(command, "ROOT", tmp_path)
    monkeypatch.setattr(command, "tiers", table)
    for name in ("CI", "SWARMPY_NO_SKIPS"):
        monkeypatch.delenv(name, raising=False)
    return lambda *words: (command.main(list(words)), *(tmp_path / "log").read_text().split())


def shell(name, script="true", **settings):
    return Stage(name, "", (("sh", "-c", f"echo {name} >>log; {script}"),), **settings)


def test_a_failure_is_not_retried_and_hides_no_later_stage(run, stages, capsys):
    stages += [shell("a", "false"), shell("b"), shell("c", "kill -9 $$")]
    assert run() == (1, "python", "a", "b", "c")
    summary, omitted = capsys.readouterr().out.split("== did not run")
    assert "FAILED in a, c" in summary
    assert "extra" in omitted


def test_a_background_stage_runs_beside_the_next_and_can_fail(run, stages, capsys):
    waits = "timeout 60 sh -c 'until grep -qx b log; do sleep 0.1; done' && echo saw b; false"
    stages += [shell("a", waits, in_background=True), shell("b")]
    assert run()[0] == 1
    output = capsys.readouterr().out
    assert "saw b" in output
    assert "FAILED in a\n" in output


def test_ctrl_c_also_ends_the_background_stages(run, stages):
    interrupt = "until grep -qx a log; do sleep 0.1; done; kill -INT $PPID"
    stages += [shell(name, "exec sleep 999", in_background=True) for name in ("a", "never")]
    stages.append(shell("b", interrupt))
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        code, _, *ran = run()
    finally:
        signal.signal(signal.SIGINT, handler)
    assert (code, sorted(ran)) == (130, ["a", "b"])


def test_a_failed_installation_fails_the_run(run, tmp_path):
    (tmp_path / "offline").touch()
    assert run("--ci") == (1, "ci")


def test_only_ci_and_long_install_system_packages(run):
    flags = ("--quick", "--coverage", "--stage=extra", "--ci", "--long")
    assert [run(flag)[1] for flag in flags] == ["python", "python", "python", "ci", "long"]


def test_resume_skips_what_passed_on_the_same_files(run, stages, tmp_path):
    stages += [shell("a"), shell("b", "false")]
    assert run("--stage", "a") == (0, "python", "a")
    assert run("--resume") == (1, "python", "b")
    assert run() == (1, "python", "a", "b")
    (tmp_path / "untracked.py").touch()
    assert run("--resume") == (1, "python", "a", "b")


def test_a_failure_cancels_an_earlier_pass(run, stages):
    stages.append(shell("a", "mkdir -p build; mkdir build/once"))
    assert [run()[0], run()[0], run("--resume")[0]] == [0, 1, 1]


def test_a_pass_during_an_edit_is_not_remembered(run, stages, tmp_path):
    stages.append(shell("a", "touch edited"))
    run()
    (tmp_path / "edited").unlink()
    assert run("--resume") == (0, "python", "a")


def test_a_stage_without_its_program_is_named_and_fails_in_ci(run, stages, capsys, monkeypatch):
    stages.append(shell("a", needs=("no-such-program",)))
    assert run() == (1, "python")
    stages.append(shell("b"))
    assert run() == (0, "python", "b")
    assert "a: needs no-such-program" in capsys.readouterr().out
    monkeypatch.setenv("SWARMPY_NO_SKIPS", "1")
    assert run() == (1, "python", "b")


def test_the_environment_cannot_deselect_tests(run, stages, monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "--collect-only")
    stages.append(shell("a", '[ -z "$PYTEST_ADDOPTS" ]'))
    assert run() == (0, "python", "a")


@pytest.mark.slow
def test_a_skipped_test_is_named_and_its_stage_runs_again(run, stages, tmp_path, capsys):
    class Serial(Pytest):
        def command(self):
            return (sys.executable, "-B", "-mpytest", "-ptests.conftest", "-pno:cacheprovider")

    (tmp_path / "test_a.py").write_text("import pytest\ndef test_a(): pytest.skip('no engine')")
    (tmp_path / ".gitignore").write_text("build\nlog\n.hypothesis\n")
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    stages.append(Stage("a", "", (Serial(()),), environment))
    for _ in range(2):
        assert run("--resume")[0] == 0
        assert "a: 1 skipped: no engine" in capsys.readouterr().out


def test_the_long_tier_prints_a_fresh_seed_and_resumes_with_it(run, capsys):
    first, second = run("--long")[2], run("--long")[2]
    assert first != second
    assert second.removeprefix("seed-") in capsys.readouterr().out
    assert run("--long", "--resume") == (0, "long")
    assert run("--long", "--resume", "--first-seed=7") == (0, "long", "seed-7")


@pytest.mark.parametrize("words", ["--stage=typo", "--ci --long", "--quick tests", "--resume"])
def test_bad_arguments_and_resuming_in_ci_are_refused_first(run, tmp_path, monkeypatch, words):
    monkeypatch.setenv("CI", "true")
    with pytest.raises(SystemExit, match=r"^2$"):
        run(*words.split())
    assert not (tmp_path / "log").exists()
