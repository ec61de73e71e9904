"""The pauses of a node take turns."""

import asyncio
from contextlib import asynccontextmanager

from swarmpy.pb.objects_pb2 import Volume
from swarmpy.runtime.pause.pauses import Pauses


async def test_backups_of_two_volumes_do_not_pause_their_container_at_once():
    calls = []

    @asynccontextmanager
    async def hold(_names, _limit_s):
        calls.append("pause")
        yield ["web"]
        calls.append("resume")

    async def volumes_of(_task_id):
        return ["data", "uploads"]

    async def back_up(name):
        async with pauses.paused([Volume(id=name, spec={"name": name})], 60):
            await asyncio.sleep(0)

    pauses = Pauses(hold, volumes_of)
    await asyncio.gather(back_up("data"), back_up("uploads"))
    assert calls == ["pause", "resume", "pause", "resume"]
