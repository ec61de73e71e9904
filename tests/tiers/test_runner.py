"""A run reports what really happened. The stages run in a small checkout of their own."""

import json
import signal
import sys
from dataclasses import replace

import pytest

from tests.tiers import __main__ as command
from tests.tiers import durations
from tests.tiers.stage import ROOT, Pytest, Stage


@pytest.fixture
def stages():
    return []


@pytest.fixture
def run(tmp_path, monkeypatch, stages):
    """Return a function that gives the exit code, the installer's scope and the stages that ran."""
    (tmp_path / ".gitignore").write_text("build/\nlog\n.hypothesis/\n")
    installer = tmp_path / command.INSTALLER
    installer.parent.mkdir()
    installer.write_text('#!/bin/sh\necho "$1" >log\n[ ! -e offline ]\n')
    installer.chmod(0o755)

    def table(seed):
        shards = [replace(shell(f"seed-{seed}"), name="shard", seeded=True)]
        tiers = dict.fromkeys(("default", *command.TIER_HELP), stages)
        return tiers | {"ci": [*stages, shell("extra")], "long": shards}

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


def test_only_the_larger_tiers_install_system_packages(run):
    flags = ("--quick", "--coverage", "--stage=extra", "--ci", "--campaigns", "--long")
    assert [run(flag)[1] for flag in flags] == ["python", "python", "python", "ci", "ci", "long"]
    assert run("--area=upgrade")[1] == "long"


def test_resume_skips_what_passed_on_the_same_files(run, stages, tmp_path):
    stages += [shell("a"), shell("b", "false")]
    assert run("--stage", "a") == (0, "python", "a")
    assert run("--resume") == (1, "python", "b")
    assert run() == (1, "python", "a", "b")
    (tmp_path / "untracked.py").touch()
    assert run("--resume") == (1, "python", "a", "b")


def test_an_edit_voids_only_the_passes_of_the_stages_that_read_the_file(run, stages, tmp_path):
    stages += [shell("a", reads=()), shell("b", reads=("*.md",))]
    run()
    (tmp_path / "CHANGELOG.md").touch()
    assert run("--resume") == (0, "python", "b")


def test_a_setting_or_a_changed_stage_voids_a_pass(run, stages, monkeypatch):
    stages.append(shell("a"))
    run()
    monkeypatch.setenv("SWARMPY_TEST_ENGINE", "another")
    assert run("--resume") == (0, "python", "a")
    stages[0] = shell("a", ": changed")
    assert run("--resume") == (0, "python", "a")


def test_saved_durations_are_listed_and_void_no_pass(run, stages, capsys):
    stages += [shell("a"), shell("b", "false")]
    run()
    run("--save-durations")
    capsys.readouterr()
    run("--list")
    measured, failed, total = capsys.readouterr().out.splitlines()
    assert " min " in measured
    assert "unmeasured" in failed
    assert "unmeasured stages left out: 1" in total
    assert run("--resume") == (1, "python", "b")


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


class Unsandboxed(Pytest):
    def command(self):
        plugins = ("-ptests.conftest", "-pno:cacheprovider", "-pxdist")
        return (sys.executable, "-B", "-mpytest", *plugins, *self.options, *self.paths)


@pytest.fixture
def add_tests(tmp_path, stages):
    """Return a function that adds a stage with one file for each test. A test logs its name."""

    def add(*options, **bodies):
        (tmp_path / "tests").mkdir()
        for name, body in bodies.items():
            log = f"os.system('echo {name} >>log')"
            text = f"import os, pytest\ndef test_it(request): {log}; {body}\n"
            (tmp_path / f"tests/test_{name}.py").write_text(text)
        # The package of the real checkout takes precedence over a folder without __init__.py.
        environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        files = tuple(f"tests/test_{name}.py" for name in bodies)
        tests = Unsandboxed(files, options=("--rootdir=.", *options))
        stages.append(Stage("some", "", (), tests, environment, reads=()))

    return add


@pytest.mark.slow
def test_resume_runs_only_the_files_without_a_valid_pass(run, add_tests, tmp_path, capsys):
    add_tests(good="pass", edited="pass", bad="assert False", skips="pytest.skip('no engine')")
    assert run() == (1, "python", "good", "edited", "bad", "skips")
    assert "some: 1 skipped: no engine" in capsys.readouterr().out
    measured = json.loads((tmp_path / durations.MEASURED / "some.json").read_text())
    assert measured.keys() == {"tests/test_good.py", "tests/test_edited.py"}
    with (tmp_path / "tests/test_edited.py").open("a") as file:
        file.write("# more\n")
    assert run("--resume") == (1, "python", "edited", "bad", "skips")


@pytest.mark.slow
@pytest.mark.parametrize(
    "body",
    ["pytest.exit('early', 1)", "request.addfinalizer(lambda: 1 / 0)"],
    ids=["exit", "error"],
)
def test_no_file_passes_in_a_run_that_ends_early_or_has_an_error(run, add_tests, body):
    add_tests(first="pass", second=body, third="pass")
    code, _, *ran = run()
    assert run("--resume") == (1, "python", *ran)
    assert (code, ran[0]) == (1, "first")


@pytest.mark.slow
def test_workers_that_begin_to_collect_at_different_files_agree(run, add_tests):
    add_tests("--numprocesses=2", c="pass", a="pass", b="pass")
    code, _, *ran = run()
    assert (code, sorted(ran)) == (0, ["a", "b", "c"])
    assert run("--resume") == (0, "python")


def test_the_long_tier_prints_a_fresh_seed_and_resumes_with_it(run, capsys):
    first, second = run("--long")[2], run("--long")[2]
    assert first != second
    assert second.removeprefix("seed-") in capsys.readouterr().out
    assert run("--long", "--resume") == (0, "long")
    assert run("--long", "--resume", "--first-seed=7") == (0, "long", "seed-7")


@pytest.mark.parametrize(
    "words",
    ["--stage=typo", "--area=typo", "--ci --area=data", "--ci --long", "--quick tests", "--resume"],
)
def test_bad_arguments_and_resuming_in_ci_are_refused_first(run, tmp_path, monkeypatch, words):
    monkeypatch.setenv("CI", "true")
    with pytest.raises(SystemExit, match=r"^2$"):
        run(*words.split())
    assert not (tmp_path / "log").exists()
