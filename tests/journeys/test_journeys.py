"""Runs each row of the table on its own hosts."""

import os
import tempfile
from pathlib import Path

import pytest

from tests.e2e import hosts
from tests.e2e.kubernetes.real_clients import tool
from tests.journeys.images import build_engine_data
from tests.journeys.journey import create_sites, run
from tests.journeys.judge import KnownFailure, raise_for
from tests.journeys.table import JOURNEYS

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]


def row(journey):
    marks = [] if journey.ci else [pytest.mark.long]
    if journey.known_violations:
        reason = ", ".join(sorted(violation.name for violation in journey.known_violations))
        marks.append(pytest.mark.xfail(reason=reason, raises=KnownFailure, strict=True))
    return pytest.param(journey, id=journey.name, marks=marks)


def require_sandbox():
    if os.geteuid() != 0 or "SWARMPY_HOSTS_ROOT" not in os.environ:
        pytest.skip("journeys need root and a sandbox: run scripts/test --ci as root")


@pytest.fixture(scope="session")
def engine_data():
    packages = Path(tool("SWARMPY_TEST_JOURNEY_PACKAGES")).resolve()
    require_sandbox()
    # Hard links need the file system of the hosts.
    with tempfile.TemporaryDirectory(dir=hosts.ROOT.parent) as directory:
        yield build_engine_data(Path(directory), packages)


@pytest.mark.parametrize("journey", [row(journey) for journey in JOURNEYS])
def test_journey(journey, engine_data, tmp_path, monkeypatch):
    check_journey(journey, engine_data, tmp_path, monkeypatch)


def check_journey(journey, images, tmp_path, monkeypatch):
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    violations = None
    with create_sites(journey, tmp_path) as sites:
        try:
            violations = run(journey, sites, images)
        finally:
            print("", *(site.timeline() for site in sites), sep="\n")
            if violations is None or violations.keys() != journey.known_violations:
                print(*(site.logs() for site in sites), sep="\n")
    raise_for(violations, journey.known_violations)
