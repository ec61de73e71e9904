"""When nodes are probed: unreachable ones every second, and all of them every 30 seconds."""

import asyncio

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.dataplane.nftables.reachability import Reachability
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock


def test_only_an_unreachable_node_causes_a_wakeup_every_second() -> None:
    probes = []

    class Recording(Reachability):
        async def probe(self, nodes):
            probes.append((round(self._clock.monotonic() - began_s), "".join(sorted(nodes))))
            return {}

    async def main(_rng) -> None:
        nonlocal began_s
        clock = VirtualClock(asyncio.get_running_loop())
        began_s, reachability = clock.monotonic(), Recording(clock)
        reachability.nodes = reachability.reachable = frozenset("a")
        waiting = asyncio.create_task(reachability.wait_for_change())
        await clock.sleep(70)
        reachability.set_nodes(frozenset("ab"))
        await clock.sleep(2.5)
        await cancel_and_wait([waiting])

    began_s = 0.0
    virtual_loop.run(main, seed=1)
    assert probes == [(30, "a"), (60, "a"), (71, "b"), (72, "b")]
