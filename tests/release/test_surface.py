"""Each release's SDK, CLI and protobuf definitions are a subset of today's.

REST routes and metrics need running daemons: see tests/e2e/upgrade/test_upgrade.py.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.release import surface
from tests.release.checkout import RELEASES, ROOT, environment_for, release_tree
from tests.release.compare import breaking_changes

SAMPLES = {
    "python": "swarmpy:SyncClient.deploy",
    "cli": "swarmpy kubectl rollout undo --to-revision",
    "protobuf": "swarmpy.v1.RaftAppend.runs",
    "environment": "SWARMPY_HOST",
    "entry points": "swarmpy.daemon",
}
"""One name per section, which shows that the section was really collected."""


def surface_of(tree, wanted=()):
    done = subprocess.run(
        [sys.executable, surface.__file__],
        input=json.dumps(list(wanted)),
        env={**os.environ, **environment_for(tree)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert Path(result["package"]) == tree / "swarmpy"
    return result["surface"]


@pytest.fixture(scope="module")
def released():
    return {version: surface_of(release_tree(version)) for version in RELEASES}


@pytest.fixture(scope="module")
def current(released):
    return surface_of(ROOT, {name for one in released.values() for name in one["python"]})


@pytest.mark.parametrize("section", SAMPLES)
@pytest.mark.parametrize("version", RELEASES)
@pytest.mark.slow
def test_released_surface_is_a_subset_of_the_current_one(released, current, version, section):
    assert SAMPLES[section] in released[version][section]
    assert breaking_changes(released[version][section], current[section]) == []


@pytest.mark.parametrize(
    ("before", "after", "breaks"),
    [
        (lambda a, b=1: 0, lambda a, b=1, c=2, *, d=3: 0, False),
        (lambda a, /: 0, lambda renamed: 0, False),
        (lambda *, a, b: 0, lambda b, a=1: 0, False),
        (lambda a: 0, lambda renamed: 0, True),
        (lambda a, b: 0, lambda b, a: 0, True),
        (lambda a: 0, lambda *, a: 0, True),
        (lambda a: 0, lambda a, b: 0, True),
        (lambda a=1: 0, lambda a: 0, True),
        (lambda a=1: 0, lambda a=2: 0, True),
        (lambda **more: 0, lambda a=1: 0, True),
    ],
)
def test_signature_changes_are_classified(before, after, breaks):
    changes = breaking_changes({"f": surface.function(before)}, {"f": surface.function(after)})
    assert bool(changes) == breaks


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"x": {}}, {"y": {}}, ["x: removed"]),
        ({"x": {"number": 4}}, {"x": {"number": 5}}, ["x: number changed from 4 to 5"]),
        ({"x": {"required": []}}, {"x": {"required": ["-c"]}}, ["x: -c is now required"]),
        ({"x": {"choices": ["a", "b"]}}, {"x": {"choices": ["a", "c"]}}, ["x: choices lost b"]),
        ({"x": {"repeatable": False}}, {"x": {"repeatable": True}, "y": {}}, []),
    ],
)
def test_other_changes_are_classified(before, after, expected):
    assert breaking_changes(before, after) == expected
