"""Fixtures for the test engine, and for Docker runtimes that are cleaned up afterwards."""

import os
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.runtime.docker.runtime import DockerRuntime
from swarmpy.runtime.storage.btrfs.support import snapshots_error
from tests.runtime.btrfs.pools import EnginePools
from tests.support.netns_host import host_namespace

MakeRuntime = Callable[[str], DockerRuntime]
IMAGE = "swarmpy/hello:1"


@pytest.fixture
def machine() -> Iterator[str]:
    """The name of a network namespace that simulates a separate host."""
    with host_namespace() as name:
        yield name


@pytest.fixture(scope="session")
def docker_host() -> str:
    url = os.environ.get("SWARMPY_TEST_DOCKER_HOST", "")
    if not url:
        pytest.skip(
            "SWARMPY_TEST_DOCKER_HOST is not set: scripts/test starts an engine and sets it"
        )
    return url


@pytest.fixture
def node_id() -> str:
    return f"n{uuid4().hex[:12]}"


@pytest.fixture
async def docker_runtime(docker_host: str, tmp_path: Path) -> AsyncIterator[MakeRuntime]:
    """Return a factory that creates a runtime for a node id."""
    created: list[DockerRuntime] = []
    node_ids: list[str] = []

    def make(node_id: str) -> DockerRuntime:
        directory = tmp_path / node_id
        runtime = DockerRuntime(node_id, "127.0.0.1", docker_host, directory, SystemClock())
        created.append(runtime)
        node_ids.append(node_id)
        return runtime

    yield make
    for runtime in created:
        await runtime.close()
    for sweeper in map(make, dict.fromkeys(node_ids)):
        await sweeper.remove_all()
        await sweeper.close()


@pytest.fixture
def engine_pools(docker_host: str, node_id: str) -> Iterator[EnginePools]:
    """The engine's pools. Those that a test leaves are removed, with their loop devices."""
    pools = EnginePools(docker_host)
    if reason := snapshots_error(docker_host, pools.root.parent):
        pytest.skip(f"this host cannot use btrfs: {reason}")
    yield pools
    pools.remove(node_id)
