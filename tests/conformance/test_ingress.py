"""Runs the `Ingress` conformance suite on the router and the fake."""

import pytest

from tests.ingress.support.environments import fake_environment, real_environment
from tests.support.conformance.ingress import PROMISES, Promise

pytestmark = pytest.mark.slow

promises = pytest.mark.parametrize("promise", PROMISES, ids=lambda one: one.__name__)


@promises
async def test_fake(promise: Promise) -> None:
    async with fake_environment() as stage:
        await promise(stage)


@promises
async def test_router(promise: Promise) -> None:
    async with real_environment() as stage:
        await promise(stage)
