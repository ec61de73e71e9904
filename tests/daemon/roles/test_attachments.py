"""Attachments are reconciled every second, but only while a node has one."""

import asyncio

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.daemon.roles.attachments import NodeAttachments
from swarmpy.pb.objects_pb2 import Task
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock


class CountingAttachments(NodeAttachments):
    passes = 0

    async def reconcile(self) -> None:
        self.passes += 1


def test_only_a_node_with_attachments_polls() -> None:
    async def main(_rng) -> None:
        tasks, added = [], asyncio.Event()
        clock = VirtualClock(asyncio.get_running_loop())
        attachments = CountingAttachments(None, lambda _matches: tasks, list, list, None, clock)
        running = asyncio.create_task(attachments.run(added))
        await clock.sleep(60)
        assert attachments.passes == 0
        tasks.append(Task())
        added.set()
        added.clear()
        await clock.sleep(10.5)
        assert attachments.passes == 10
        tasks.clear()
        await clock.sleep(60)
        assert attachments.passes == 11
        await cancel_and_wait([running])

    virtual_loop.run(main, seed=1)
