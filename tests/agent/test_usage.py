"""A node measures its whole host, whether or not it has tasks."""

from types import SimpleNamespace

import psutil
import pytest

from swarmpy.agent.usage import measure_usage
from swarmpy.interfaces import DiskSpace
from swarmpy.pb.dispatcher_pb2 import UsageRequest
from tests.agent.harness import AgentHarness, agent_test


def cpu_times(user: float, idle: float, iowait: float, steal: float) -> SimpleNamespace:
    others = dict.fromkeys(("nice", "system", "irq", "softirq"), 0)
    return SimpleNamespace(user=user, idle=idle, iowait=iowait, steal=steal, **others)


@agent_test
async def test_the_host_is_measured_without_tasks(harness: AgentHarness) -> None:
    harness.runtime.space = DiskSpace("/d", 30, 100)
    samples = iter([cpu_times(100, 900, 0, 0), cpu_times(102.5, 900.5, 0.5, 0.5)])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(psutil, "cpu_times", lambda: next(samples))
        patch.setattr(psutil, "cpu_count", lambda: 4)
        report = await measure_usage(harness.runtime, harness.clock, UsageRequest(host=True))
    host = report.host
    assert (host.cpu_used_cores, host.cpu_cores) == (3, 4)
    assert (host.disk_used_bytes, host.disk_bytes) == (70, 100)
    assert 0 < host.memory_used_bytes < host.memory_bytes == psutil.virtual_memory().total


@agent_test
async def test_the_counters_of_the_host_are_read_without_waiting(harness: AgentHarness) -> None:
    harness.runtime.space = DiskSpace("/d", 30, 100)
    started_s, request = harness.clock.monotonic(), UsageRequest(host_counters=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(psutil, "cpu_times", lambda: cpu_times(100, 900, 5, 1))
        counters = (await measure_usage(harness.runtime, harness.clock, request)).host_counters
    assert (counters.cpu_busy_s, counters.cpu_total_s) == (101, 1006)
    assert counters.usage.disk_used_bytes == 70
    assert harness.clock.monotonic() == started_s


@agent_test
async def test_the_host_of_a_remote_engine_is_not_reported(harness: AgentHarness) -> None:
    harness.runtime.space = None
    report = await measure_usage(harness.runtime, harness.clock, UsageRequest(host=True))
    assert not report.HasField("host")
