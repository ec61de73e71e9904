"""Every test belongs to a tier of scripts/test.

The script runs with stubs for the programs that it calls, which record the arguments of pytest.
Those may select only by paths and markers, so checking each test file with each combination of
markers covers every test without collecting it.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import tomllib
from itertools import compress, product
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SCRIPT = (ROOT / "scripts/test").read_text()
NEWEST_PYTHON = re.findall(r"newest_python=(.+)", SCRIPT)[0]
FILES = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py"))

STUB = """#!/bin/sh
line=$(printf '%s\\t' "${0##*/}" "$@" | tr '\\n' ' ')
printf '%s\\n' "$line" >>"$CALLS"
echo 0  # for `id -u`
[ "${0##*/}" != "$FAILING" ]
"""
PROGRAMS = ("id", "unshare", "cc", "dockerd", "micromamba", "qemu-system-x86_64")
NEUTRAL_OPTIONS = (
    *("--slowest-files", "--dist", "--tx", "--timeout", "--cov", "--cov-report", "--color"),
    *("--import-mode", "--hypothesis-profile", "-o", "-p"),
)
"""Options of pytest that have a value and do not select tests."""


def run_script(root: Path, *arguments: str, script: str = SCRIPT, failing: str = ""):
    """Return the result, and the arguments of each call of pytest."""
    stubs = [f"scripts/{path.name}" for path in (ROOT / "scripts").iterdir() if path.name != "test"]
    stubs += [".venv/bin/python", ".venv/bin/pytest", *(f"bin/{name}" for name in PROGRAMS)]
    stubs += [f".tools/python{NEWEST_PYTHON}/bin/pytest"]
    for name, text in {**dict.fromkeys(stubs, STUB), "scripts/test": script}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    path = f"{root}/bin:{os.environ['PATH']}"
    result = subprocess.run(
        [root / "scripts/test", *arguments],
        env={"PATH": path, "CALLS": f"{root}/calls", "FAILING": failing},
        capture_output=True,
        text=True,
        check=False,
    )
    calls = [line.split("\t")[:-1] for line in (root / "calls").read_text().splitlines()]
    return result, [
        call[index + 1 :]
        for call in calls
        for index, word in enumerate(call)
        if word == "pytest" or word.endswith("/bin/pytest")
    ]


def parse_selection(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(allow_abbrev=False)
    parser.add_argument("paths", nargs="*")
    parser.add_argument("--ignore", action="append", default=[])
    parser.add_argument("-m", dest="markers", default="True")
    parser.add_argument("-q", "--no-loadscope-reorder", action="store_true")
    parser.add_argument(*NEUTRAL_OPTIONS)
    selection, others = parser.parse_known_intermixed_args(arguments)
    assert others == [], "select only by paths and markers, or extend NEUTRAL_OPTIONS"
    return selection


def files_in(paths: list[str]) -> set[str]:
    prefixes = tuple(f"{path}/" for path in paths)
    return {file for file in FILES if f"{file}/".startswith(prefixes)}


@pytest.fixture
def left_out(tmp_path):
    """Return a function that lists the files which a tier leaves out, though it should run them."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pytest"]
    names = [line.partition(":")[0] for line in settings["ini_options"]["markers"]]

    def find(*arguments: str, without: tuple[str, ...] = (), script: str = SCRIPT) -> set[str]:
        result, calls = run_script(tmp_path, *arguments, script=script)
        assert result.returncode == 0, result.stdout + result.stderr
        stages = [
            (one.markers, files_in(one.paths or ["tests"]) - files_in(one.ignore))
            for one in map(parse_selection, calls)
        ]
        missing = set()
        for values in product((False, True), repeat=len(names)):
            if set(compress(names, values)).isdisjoint(without):
                markers = dict(zip(names, values, strict=True))
                run = (files for expression, files in stages if eval(expression, {}, markers))
                missing |= set(FILES).difference(*run)
        return missing

    return find


def test_the_long_tier_runs_every_test(left_out):
    assert left_out("--long") == set()


def test_the_default_tier_runs_every_test_that_is_not_long(left_out):
    assert left_out(without=("long",)) == set()


def test_the_quick_tier_runs_every_fast_unit_test(left_out):
    others = files_in(["tests/e2e", "tests/guest"])
    assert left_out("--quick", without=("slow", "long", "engine")) == others


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ("--ignore=tests/guest", "--ignore=tests/guest --ignore=tests/store", "tests/store"),
        ('markers="not long"', 'markers="not (long or hosts)"', "tests/store"),
        ('stage "end-to-end tests"', "true", "tests/e2e"),
    ],
    ids=["folder", "marker", "stage"],
)
def test_an_omission_is_noticed(left_out, old, new, lost):
    assert left_out(without=("long",), script=SCRIPT.replace(old, new)) >= files_in([lost])


def test_a_selection_by_name_is_refused(left_out):
    with pytest.raises(AssertionError, match="only by paths and markers"):
        left_out("--quick", script=SCRIPT.replace("--ignore=tests/guest", '-k "not seed"'))


@pytest.mark.parametrize(("program", "stage"), [("check", "static checks"), ("pytest", "unit")])
def test_the_quick_tier_fails_with_either_of_its_stages(tmp_path, program, stage):
    result, _ = run_script(tmp_path, "--quick", failing=program)
    assert result.returncode == 1
    assert f"FAILED in {stage}" in result.stdout
