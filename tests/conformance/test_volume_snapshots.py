import asyncio
import random

import pytest

from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_SUBVOLUME
from tests.conformance.conftest import IMAGE
from tests.support.conformance.behaviour import as_labels, as_shell
from tests.support.conformance.runtime import Bench
from tests.support.conformance.runtime_volumes import VOLUME_PROMISES
from tests.support.conformance.volume_data import VOLUME_DATA_PROMISES
from tests.support.conformance.volume_snapshots import SNAPSHOT_PROMISES, SnapshotBench
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run

PROMISES = (*SNAPSHOT_PROMISES, *VOLUME_PROMISES, *VOLUME_DATA_PROMISES)
"""A volume in a pool also does all that one in a directory does."""
IN_DEFAULT_TIER = SNAPSHOT_PROMISES[:5]


async def check(promise, bench):
    await promise(bench if promise in SNAPSHOT_PROMISES else bench.nodes)


@pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.__name__)
def test_fake_pools(promise):
    def write(runtime, volume, files):
        runtime.volume_data.files(volume.id).update(files)

    def read(runtime, directory):
        return runtime.volume_snapshots.files_at(directory)

    async def main(_rng: random.Random) -> None:
        clock = VirtualClock(asyncio.get_running_loop())
        runtimes = FakeRuntime("n1", clock), FakeRuntime("n2", clock)
        nodes = Bench(*runtimes, "n1", as_labels, storage=VOLUME_STORAGE_SUBVOLUME)
        await check(promise, SnapshotBench(nodes, write, read))

    run(main, seed=1)


@pytest.mark.slow
@pytest.mark.engine
@pytest.mark.parametrize(
    "promise",
    [pytest.param(p, marks=() if p in IN_DEFAULT_TIER else pytest.mark.long) for p in PROMISES],
    ids=lambda promise: promise.__name__,
)
async def test_btrfs_pools(promise, engine_pools, docker_runtime, node_id):
    nodes = Bench(
        docker_runtime(node_id),
        docker_runtime(f"{node_id}x"),
        node_id,
        lambda behaviour: as_shell(behaviour, IMAGE),
        storage=VOLUME_STORAGE_SUBVOLUME,
    )
    await check(promise, SnapshotBench(nodes, engine_pools.write, engine_pools.read))
