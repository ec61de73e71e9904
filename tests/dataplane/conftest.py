"""Fixtures: a mesh router, and hosts simulated by network namespaces."""

import random
from collections.abc import AsyncIterator, Iterator

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.mesh import MeshRouter
from tests.dataplane.backends import HOST, free_port
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import KernelStage, kernel_stage
from tests.support.netns_host import host_namespace


@pytest.fixture
def machine() -> Iterator[str]:
    """The name of an empty network namespace."""
    with host_namespace() as name:
        yield name


@pytest.fixture
async def stage() -> AsyncIterator[KernelStage]:
    require_namespaces()
    async with kernel_stage() as found:
        yield found


@pytest.fixture
async def mesh() -> AsyncIterator[MeshRouter]:
    router = MeshRouter(HOST, SystemClock(), random.Random(1), drain_s=0.2)
    await router.start()
    yield router
    await router.close()


@pytest.fixture
def port() -> int:
    return free_port()
