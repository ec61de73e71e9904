"""Mutation tests: each guard in mutations.toml has a test that fails without it."""

import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

ROOT = Path(__file__).parents[2]
MUTATIONS = tomllib.loads(Path(__file__).with_name("mutations.toml").read_text())
ASSERTIONS = ("assert ", "AssertionError", "Failed: DID NOT RAISE")

each_mutation = pytest.mark.parametrize("mutation", MUTATIONS.values(), ids=list(MUTATIONS))


def run_pytest(tree, tests, *python_options):
    command = [sys.executable, *python_options, "-m", "pytest", "-xq", "--tb=short", *tests]
    command += ["--junit-xml=report.xml", "--basetemp=tmp"]
    return subprocess.run(command, cwd=tree, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    """A copy of the source and the tests, in which the listed tests pass."""
    copy = tmp_path_factory.mktemp("mutations")
    for name in ("swarmpy", "tests"):
        shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("*.so"))
    shutil.copy(ROOT / "pyproject.toml", copy)
    result = run_pytest(copy, sorted({one["test"] for one in MUTATIONS.values()}))
    assert result.returncode == pytest.ExitCode.OK, result.stdout + result.stderr
    return copy


@each_mutation
def test_the_guard_and_its_test_exist(mutation):
    assert (ROOT / mutation["file"]).read_text().count(mutation["old"]) == 1
    file, name = mutation["test"].partition("[")[0].split("::")
    assert f"def {name}(" in (ROOT / file).read_text()


@pytest.mark.long
@pytest.mark.timeout(300)
@each_mutation
def test_an_assertion_fails_without_the_guard(tree, mutation):
    file = tree / mutation["file"]
    file.write_text(file.read_text().replace(mutation["old"], mutation["new"]))
    try:
        result = run_pytest(tree, [mutation["test"]], "-B")  # caches no mutated bytecode
    finally:
        shutil.copy2(ROOT / mutation["file"], file)
    assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout + result.stderr
    failures = ET.parse(tree / "report.xml").iter("failure")
    assert [one.get("message").startswith(ASSERTIONS) for one in failures] == [True], result.stdout
