"""Runs the `DataPlane` conformance suite on the real data planes and the fake."""

import pytest

from swarmpy.core.model.protocol import PROTOCOLS, TCP, UDP
from tests.dataplane.namespaces import require_namespaces
from tests.dataplane.stages import (
    fake_stage,
    kernel_stage,
    loopback,
    supported_protocols,
    virtual_mesh,
)
from tests.support.conformance.data_plane import PROMISES, VIRTUAL_PROMISES, Promise

pytestmark = pytest.mark.slow

promises = pytest.mark.parametrize("promise", PROMISES, ids=lambda one: one.__name__)
with_virtual = pytest.mark.parametrize(
    "promise", [*PROMISES, *VIRTUAL_PROMISES], ids=lambda one: one.__name__
)


@pytest.mark.parametrize("protocol", [TCP, UDP])
@promises
async def test_mesh(promise: Promise, protocol: str) -> None:
    async with loopback() as stage:
        await promise(stage, protocol)


@pytest.mark.parametrize("protocol", [TCP, UDP])
@pytest.mark.parametrize("promise", VIRTUAL_PROMISES, ids=lambda one: one.__name__)
async def test_mesh_on_a_network(promise: Promise, protocol: str) -> None:
    require_namespaces()
    async with kernel_stage(virtual_mesh) as stage:
        await promise(stage, protocol)


@pytest.mark.parametrize("protocol", PROTOCOLS)
@with_virtual
async def test_fake(promise: Promise, protocol: str) -> None:
    async with fake_stage() as stage:
        await promise(stage, protocol)


@pytest.mark.parametrize("protocol", supported_protocols())
@with_virtual
async def test_nftables(promise: Promise, protocol: str) -> None:
    require_namespaces()
    async with kernel_stage() as stage:
        await promise(stage, protocol)
