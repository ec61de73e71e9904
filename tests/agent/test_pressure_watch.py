"""Disk and memory pressure are reported at the start of each session and after each change."""

from swarmpy.agent.disk_pressure import GIB
from swarmpy.agent.pressure_watch import PressureWatch
from swarmpy.interfaces import DiskSpace
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.agent.harness import AgentHarness, agent_test, task


@agent_test
async def test_disk_pressure_and_recovery_are_reported(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.disks == [""])
    harness.runtime.space = DiskSpace("/d", GIB // 2, 100 * GIB)
    await harness.until(lambda: len(harness.manager.disks) == 2)
    assert harness.manager.disks[1] == "0.5 GiB of 100.0 GiB are free at /d"
    harness.runtime.space = DiskSpace("/d", 50 * GIB, 100 * GIB)
    await harness.until(lambda: harness.manager.disks[2:] == [""])
    await harness.clock.sleep(60)
    assert len(harness.manager.disks) == 3, "nothing else has changed"
    await harness.stop_manager()
    await harness.start_manager()
    await harness.until(lambda: harness.manager.disks[3:] == [""])


@agent_test
async def test_memory_pressure_is_reported_once_it_lasts(harness: AgentHarness) -> None:
    samples_mib = iter([900, 10, 900, 20, 30, 60, 900])
    watch = PressureWatch(harness.runtime, harness.clock, lambda: (next(samples_mib) << 20, GIB))
    report, reported = None, []
    for _ in range(3):
        report = await watch.report(report)
        reported.append(report.memory_pressure)
    assert reported == ["", "only 30 MiB of 1024 MiB of memory are available", ""]
    assert next(samples_mib, None) is None


@agent_test
async def test_a_check_that_the_engine_cannot_run_is_a_fault_while_it_lasts(
    harness: AgentHarness,
) -> None:
    def faults():
        return [fault for source in harness.agent.fault_sources for fault in source()]

    await harness.start_manager()
    harness.start_agent()
    failure = {"unhealthy_after_s": "5", "recovers_after_s": "40", "health_output": "no space"}
    harness.manager.assign(task(health=True, check_error="yes", **failure))
    await harness.until(faults)
    [fault] = faults()
    assert fault.reason == "EngineError"
    assert fault.cause.endswith("no space")
    await harness.until(lambda: not faults())
    assert harness.manager.state("t1") == TASK_STATE_RUNNING
