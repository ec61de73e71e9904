"""The pinned versions match pyproject.toml. If they do not, run scripts/update-constraints."""

import json
import os
import subprocess
import sys
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from swarmpy.daemon.install import compile_ingress

ROOT = Path(__file__).parents[3]
SETTINGS = tomllib.loads((ROOT / "pyproject.toml").read_text())
DEPENDENCIES = SETTINGS["project"]["dependencies"]
BACKEND = SETTINGS["build-system"]["requires"]
RUNTIME, BUILD = ROOT / "swarmpy/constraints.txt", ROOT / "swarmpy/build-constraints.txt"
INSTALLED = {canonicalize_name(found.name): found for found in metadata.distributions()}
HOSTS = [
    {"python_version": python, "python_full_version": f"{python}.0", "platform_machine": machine}
    for python in (f"3.{minor}" for minor in range(15, 18))
    for machine in ("x86_64", "aarch64")
]


def applicable(lines, host, extras=()):
    return [
        requirement
        for requirement in map(Requirement, lines)
        if requirement.marker is None
        or any(requirement.marker.evaluate({**host, "extra": extra}) for extra in ("", *extras))
    ]


def read_pins(path, host):
    lines = [line for line in path.read_text().splitlines() if not line.startswith("#")]
    pins = {}
    for requirement in applicable(lines, host):
        [specifier] = requirement.specifier
        assert (specifier.operator, requirement.name in pins) == ("==", False), requirement
        pins[requirement.name] = specifier.version
    return pins


def unmet(lines, pins, host):
    """Return the requirements that no pin satisfies, following the installed packages' metadata."""
    pending, seen, found = applicable(lines, host), set(), []
    while pending:
        requirement = pending.pop()
        if requirement in seen:
            continue
        seen.add(requirement)
        name = canonicalize_name(requirement.name)
        if name not in pins or not requirement.specifier.contains(pins[name], prereleases=True):
            found.append(str(requirement))
        elif name in INSTALLED and INSTALLED[name].version == pins[name]:
            pending += applicable(INSTALLED[name].requires or (), host, requirement.extras)
    return found


@pytest.mark.parametrize("host", HOSTS, ids=lambda host: "-".join(list(host.values())[::2]))
def test_the_pins_satisfy_every_direct_and_indirect_requirement(host):
    runtime, build = read_pins(RUNTIME, host), read_pins(BUILD, host)
    assert unmet(DEPENDENCIES, runtime, host) == []
    tools = [*BACKEND, *compile_ingress.REQUIREMENTS, "setuptools", "wheel"]
    assert unmet(tools, build, host) == []
    assert runtime | build == build | runtime  # pip reads both files at once


@pytest.mark.parametrize(
    ("system", "machine"), [("darwin", "x86_64"), ("darwin", "arm64"), ("win32", "AMD64")]
)
def test_the_pins_satisfy_the_requirements_of_clients(system, machine):
    """`scripts/update-constraints --check` asks the package index whether they have wheels."""
    client = {"sys_platform": system, "platform_machine": machine}
    assert unmet(DEPENDENCIES, read_pins(RUNTIME, client), client) == []


def test_the_bounds_for_macs_do_not_hold_back_the_hosts():
    """Each bound exists because there is a newer version, which may have security fixes."""
    bounds = [Requirement(line) for line in DEPENDENCIES if "== 'darwin'" in line]
    pins = read_pins(RUNTIME, {"sys_platform": "linux"})
    assert bounds
    assert [str(bound) for bound in bounds if pins[bound.name] in bound.specifier] == []


def test_a_missing_or_unsuitable_pin_is_found():
    pins = read_pins(RUNTIME, {})
    assert unmet(["not-pinned", "rich<1"], pins, {}) == ["rich<1", "not-pinned"]
    del pins["mdurl"]
    assert [Requirement(line).name for line in unmet(["rich"], pins, {})] == ["mdurl"]


def test_the_tests_run_with_the_pinned_versions():
    pins = read_pins(RUNTIME, {})
    assert {name: metadata.version(name) for name in pins} == pins, "run scripts/install --dev"


def test_the_extra_pinned_has_the_same_pins():
    pins = [line for line in RUNTIME.read_text().splitlines() if not line.startswith("#")]
    assert SETTINGS["project"]["optional-dependencies"]["pinned"] == pins


def test_the_build_backend_is_pinned():
    assert BACKEND
    assert set(BACKEND) <= set(BUILD.read_text().splitlines())


def test_with_constraints_adds_the_pins_to_the_users_own(tmp_path):
    (tmp_path / "pip.conf").write_text("[global]\nconstraint = a\nbuild-constraint = b\n  c\n")
    own = {"PIP_CONFIG_FILE": str(tmp_path / "pip.conf"), "PIP_CONSTRAINT": "d"}
    show = [sys.executable, "-c", "import json, os; print(json.dumps(dict(os.environ))); exit(3)"]
    result = subprocess.run(
        [sys.executable, ROOT / "scripts/with-constraints", *show],
        env={"PATH": os.environ["PATH"], "UV_CONSTRAINT": "e", **own},
        capture_output=True,
        check=False,
    )
    assert result.returncode == 3, result.stderr
    runtime, build = RUNTIME.resolve().as_uri(), BUILD.resolve().as_uri()
    assert {key: value for key, value in json.loads(result.stdout).items() if "CONSTR" in key} == {
        "PIP_CONSTRAINT": f"d {runtime} {build}",
        "PIP_BUILD_CONSTRAINT": f"b c {build}",
        "UV_CONSTRAINT": f"e {runtime} {build}",
        "UV_BUILD_CONSTRAINT": build,
    }
