"""A node's disk pressure is stored, and each change records one event."""

from swarmpy.pb.dispatcher_pb2 import DiskReport
from tests.manager.fake_agent import Swarm
from tests.manager.stopped_clock import settle

FULL = "0.5 GiB of 20.0 GiB are free at /d"


async def test_disk_pressure_is_stored_and_each_change_records_one_event(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    for pressure in ("", FULL, FULL, ""):
        agent.send(disk=DiskReport(pressure=pressure))
        await settle()
        assert swarm.ctx.store.view.nodes.get("w1").status.disk_pressure == pressure
    recorded = [
        (event.reason, event.message)
        for event in swarm.ctx.store.view.events
        if event.reason.startswith("Disk")
    ]
    assert recorded == [
        ("DiskPressure", f"not accepting new tasks: {FULL}"),
        ("DiskRoom", "disk pressure has ended"),
    ]


async def test_memory_pressure_is_stored_and_each_change_records_one_event(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    for pressure in ("low", "low", ""):
        agent.send(disk=DiskReport(memory_pressure=pressure))
        await settle()
        assert swarm.ctx.store.view.nodes.get("w1").status.memory_pressure == pressure
    reasons = [event.reason for event in swarm.ctx.store.view.events if "Memory" in event.reason]
    assert reasons == ["MemoryPressure", "MemoryPressureEnded"]
