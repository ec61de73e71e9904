"""The views behind the Graphs tab: ranges, gaps and marks."""

import time

from swarmpy.manager.metric_history.periods import HOUR_MS, sample_values
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event
from tests.dashboard.tab import open_tab
from tests.manager.one_manager import put
from tests.manager.tenants import tenants


async def test_a_range_has_means_and_peaks_and_a_null_for_each_gap():
    async with tenants() as swarm, open_tab(swarm.admin) as tab:
        start_ms = time.time_ns() // 1_000_000 // HOUR_MS * HOUR_MS - 3 * HOUR_MS
        for offset_ms, memory_bytes in ((0, 10), (30_000, 30), (HOUR_MS, 5)):
            values = sample_values({}, {swarm.service("b_web").id: [0, memory_bytes]})
            swarm.managers.archives["m1"].add(start_ms + offset_ms, values)
        day = await tab.open("graphs", service="b_web", range="day")
        assert day["at_ms"] == [start_ms, start_ms + day["step_ms"], start_ms + HOUR_MS]
        assert day["values"]["memory_bytes"] == [20, None, 5]
        assert day["peaks"]["memory_bytes"] == [30, None, 5]
        assert (await tab.open("graphs", service="b_web", range="year"))["kind"] == "InvalidInput"


async def test_deployments_rollbacks_and_problems_are_marked():
    async with tenants() as swarm:
        service = swarm.service("b_web")
        spec = type(service.spec)()
        spec.CopyFrom(service.spec)
        spec.task.containers[0].image = "demo:2"
        await swarm.admin.update_service(service.id, spec, version=service.version)
        await swarm.admin.rollback(service.id)
        events = [
            Event(id=name, level=EVENT_LEVEL_WARNING, service_name=name, object_name=f"{name}.1")
            for name in ("b_web", "a_web")
        ]
        await put(swarm.store, events=events)
        async with open_tab(swarm.admin) as tab:
            marks = (await tab.open("graph_marks", service="b_web"))["marks"]
        assert [mark["kind"] for mark in marks] == [
            "deployment",
            "deployment",
            "rollback",
            "problem",
        ]
        assert "Service revision 2 by system:admin" in marks[1]["text"]
        announced = {row.id: row.reason for row in swarm.store.view.events}
        assert [announced[mark["event"]] for mark in marks[1:3]] == ["ServiceUpdated"] * 2
