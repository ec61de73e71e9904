"""The simulation's journals detect wrong data: disabling a safeguard makes them fail."""

import pytest

from swarmpy.core.storage.volumes import binding
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_PER_NODE
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.story import Broken
from tests.support.simulator.swarm.seed import MOVES_EVERY, PLAIN_REMAINDER, run_seed
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.volumes.moves import FILE, MovingVolume

pytestmark = pytest.mark.slow

NEW_STACK_SEEDS = range(PLAIN_REMAINDER, 10 * MOVES_EVERY, 2 * MOVES_EVERY)


def test_detects_volumes_that_are_not_bound(monkeypatch):
    monkeypatch.setattr(binding, "choose", lambda *_: binding.Choice(VOLUME_BINDING_PER_NODE))
    assert any("has the wrong data" in run_seed(seed).fault for seed in NEW_STACK_SEEDS)


def test_detects_a_lost_write():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=1) as swarm:
            volume = MovingVolume(swarm)
            await volume.create()
            first_record = volume.acknowledged
            volume.write()
            [(node, _)] = volume.writers()
            swarm.hosts[node].runtime.volume_data.files(volume.volume_id)[FILE] = first_record
            volume.write()

    with pytest.raises(Broken, match="has 1 of 2 acknowledged records"):
        run(main, 1)
