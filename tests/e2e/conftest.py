"""Shared fixtures for end-to-end tests: images, test hosts and loopback swarms."""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e import hosts as test_hosts
from tests.e2e.hosts import Host
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm
from tests.e2e.paths import REPO_ROOT

SCRIPTS = REPO_ROOT / "scripts"
LOG_LINES = 80
TIMEOUT_S = 400
"""For a test without its own limit. Any test may be the one that starts its file's swarm."""


def pytest_itemcollected(item: pytest.Item) -> None:
    if not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(TIMEOUT_S))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Add the daemons' logs to a failure, because they are deleted with the test hosts."""
    report = yield
    if report.failed and "make_hosts" in item.fixturenames:
        for path in sorted(test_hosts.ROOT.glob("*/swarmpy/daemon.log")):
            lines = path.read_text(errors="replace").splitlines()
            report.sections.append((str(path), "\n".join(lines[-LOG_LINES:])))
    return report


@pytest.fixture(scope="session")
def image_file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The example images in `docker save` format."""
    engine = os.environ.get("SWARMPY_TEST_DOCKER_HOST")
    if not engine:
        pytest.skip("no Docker Engine for tests: run scripts/test --ci as root")
    path = tmp_path_factory.mktemp("images") / "images.tar"
    subprocess.run(
        [str(SCRIPTS / "demo-image"), str(path)],
        check=True,
        env={**os.environ, "DOCKER_HOST": engine},
    )
    return path


@pytest.fixture(scope="module")
def make_hosts(image_file: Path) -> Iterator[Callable[[int], list[Host]]]:
    """A factory for test hosts that each have their own Docker Engine."""
    if os.geteuid() != 0 or not shutil.which("ip"):
        pytest.skip("test hosts need root and iproute2: run scripts/test --ci as root")
    try:
        yield lambda count: test_hosts.up(count, [str(image_file)])
    finally:
        test_hosts.down()


@pytest.fixture
def swarm() -> Iterator[LoopbackSwarm]:
    """An empty swarm on loopback addresses, without an engine. The test adds the nodes."""
    with loopback_swarm() as one:
        yield one
