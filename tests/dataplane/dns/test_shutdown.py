"""The DNS server leaves no listener open when it stops."""

import asyncio
import random
from pathlib import Path

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.dns import DnsServer
from tests.dataplane.dns.harness import GATEWAY, NETWORK, free_port


async def test_a_listener_that_is_opening_during_the_shutdown_is_closed(tmp_path: Path) -> None:
    conf, port = tmp_path / "resolv.conf", free_port()
    server = DnsServer("swarm", SystemClock(), random.Random(1), resolv_conf=conf, port=port)
    async with TaskGroup() as group:
        running = group.create_task(server.run())
        serving = group.create_task(server.serve(NETWORK, GATEWAY))
        await asyncio.sleep(0)
        running.cancel()
    assert serving.result() == ""
    assert not server.serves(NETWORK, GATEWAY)
