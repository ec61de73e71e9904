"""A container that the engine lists as running blocks nothing once it has exited."""

import pytest
from docker.errors import NotFound

from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.runtime.docker.config import SERVICE_LABEL, SLOT_LABEL, TASK_LABEL
from swarmpy.runtime.docker.gpus import GPUS_LABEL, GpuAllocator, gpus_in_use
from swarmpy.runtime.docker.mounts import find_mount_conflicts, outside_writers
from swarmpy.runtime.docker.volumes import is_in_use

MOUNTS = [{"Type": "volume", "Name": "data", "RW": True}]
SLOT = {SERVICE_LABEL: "db", SLOT_LABEL: "1"}

pytestmark = pytest.mark.parametrize(
    ("state", "blocks"),
    [("running", True), ("paused", True), ("restarting", True), ("exited", False), (None, False)],
)


class StaleEngine:
    """Lists one container as running. `state` is its actual state, or None if it is gone."""

    def __init__(self, state, labels):
        self._state = state
        self._labels = labels

    async def call(self, _what, work):
        return work(self)

    def containers(self, **_options):
        listed = {"Id": "old", "Names": ["/old"], "Labels": self._labels, "Mounts": MOUNTS}
        return [{**listed, "State": "running"}]

    def inspect_container(self, container_id):
        if self._state is None:
            raise NotFound(container_id)
        return {"State": {"Status": self._state}}


def test_a_mount_conflict_is_confirmed(state, blocks):
    engine = StaleEngine(state, {**SLOT, TASK_LABEL: "old"})
    new = {"Config": {"Labels": {**SLOT, TASK_LABEL: "new"}}, "Mounts": MOUNTS}
    assert bool(find_mount_conflicts(engine, [new])) == blocks


def test_an_outside_writer_is_confirmed(state, blocks):
    engine = StaleEngine(state, {})
    assert ("old" in outside_writers(engine, engine.containers(), "data")) == blocks


async def test_the_user_of_a_volume_is_confirmed(state, blocks):
    assert await is_in_use(StaleEngine(state, {}), Volume()) == blocks


def test_the_holder_of_a_gpu_is_confirmed(state, blocks):
    engine = StaleEngine(state, {TASK_LABEL: "old", GPUS_LABEL: "0"})
    holders = GpuAllocator(engine, "node")._holders(engine)
    assert ("0" in gpus_in_use(holders, Task(id="new"), "")) == blocks
