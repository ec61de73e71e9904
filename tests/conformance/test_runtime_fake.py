import asyncio
import random

import pytest

from tests.support.conformance.behaviour import as_labels
from tests.support.conformance.pods import POD_PROMISES
from tests.support.conformance.runtime import PROMISES, Bench, Promise
from tests.support.conformance.runtime_files import FILE_PROMISES
from tests.support.conformance.runtime_volumes import VOLUME_PROMISES
from tests.support.conformance.volume_data import VOLUME_DATA_PROMISES
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run


@pytest.mark.parametrize(
    "promise",
    PROMISES + POD_PROMISES + VOLUME_PROMISES + VOLUME_DATA_PROMISES + FILE_PROMISES,
    ids=lambda promise: promise.__name__,
)
def test_fake_runtime(promise: Promise) -> None:
    async def main(_rng: random.Random) -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        await promise(Bench(FakeRuntime("n1", clock), FakeRuntime("n2", clock), "n1", as_labels))

    run(main, seed=1)
