import asyncio
from dataclasses import replace

from swarmpy.core.health.check import schedule_of
from swarmpy.interfaces import Dependencies
from swarmpy.pb.dispatcher_pb2 import LeftTasks, ManagerMessage
from swarmpy.pb.objects_pb2 import Config, Secret, Task
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_TMPFS,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    FileReference,
    HealthCheck,
)
from tests.agent.harness import STATE, AgentHarness, agent_test, task


async def running(harness: AgentHarness, *tasks: Task) -> None:
    """Start everything, with these tasks assigned, and wait until t1 runs."""
    await harness.start_manager()
    harness.manager.assign(*tasks or [task()])
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)


@agent_test
async def test_an_assigned_task_runs_and_reports_its_ports(harness: AgentHarness) -> None:
    await running(harness, task(port=80))
    status = harness.manager.statuses["t1"]
    assert [(port.target, port.host_port) for port in status.ports] == [(80, 32768)]
    assert status.container_id == "fake-t1"
    assert status.started_at_ms == status.since_ms
    assert [state for _, state in harness.manager.reports] == sorted(
        {state for _, state in harness.manager.reports}
    )


@agent_test
async def test_a_task_with_a_health_check_runs_once_it_is_healthy(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(health=True, healthy_after_s="5"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_STARTING)
    began = harness.clock.monotonic()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert 4.5 < harness.clock.monotonic() - began < 5.5


@agent_test
async def test_a_task_is_checked_early_unless_it_may_initialize_a_volume(harness):
    inspect, probe = (
        harness.runtime.inspect,
        schedule_of(HealthCheck(test=["CMD", "ready"])).probe(),
    )

    async def with_probe(task_id):
        container = await inspect(task_id)
        return container and replace(container, health_probe=probe)

    harness.runtime.inspect = with_probe
    web, db, restarted = (
        task(f"t{n}", health=True, ready_after_s="2", healthy_after_s="600") for n in (1, 2, 3)
    )
    for slot, one in enumerate((db, restarted), 2):
        one.slot, one.previous.restarts = slot, 1
        one.spec.containers[0].mounts.add(type=MOUNT_TYPE_TMPFS, target="/data")
    db.last_node_id, restarted.last_node_id = "another", restarted.node_id
    began = harness.clock.monotonic()
    await running(harness, web, db, restarted)
    await harness.until_state("t3", TASK_STATE_RUNNING)
    assert 2 <= harness.clock.monotonic() - began < 3
    await harness.until_state("t2", TASK_STATE_RUNNING)
    assert 30 <= harness.clock.monotonic() - began < 33


@agent_test
async def test_an_unhealthy_task_is_stopped_and_fails(harness: AgentHarness) -> None:
    await running(harness, task(health=True, unhealthy_after_s="5"))
    await harness.until_state("t1", TASK_STATE_FAILED)
    assert harness.manager.statuses["t1"].error == "health check failed"
    assert not harness.runtime.running()


@agent_test
async def test_the_exit_status_is_reported(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(
        task("good", exit_after_s="1"),
        task("bad", exit_after_s="1", exit_code="3"),
        task("greedy", exit_after_s="1", oom="yes"),
    )
    harness.start_agent()
    await harness.until_state("good", TASK_STATE_COMPLETE)
    await harness.until_state("bad", TASK_STATE_FAILED)
    await harness.until_state("greedy", TASK_STATE_FAILED)
    assert harness.manager.statuses["bad"].exit_code == 3
    assert "memory" in harness.manager.statuses["greedy"].error


@agent_test
async def test_a_rejected_task_reports_the_engine_error(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(image="missing"), task("t2", refuse_start="no such program"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_REJECTED)
    await harness.until_state("t2", TASK_STATE_REJECTED)
    assert "demo:1" in harness.manager.statuses["t1"].error
    assert "no such program" in harness.manager.statuses["t2"].error


@agent_test
async def test_the_start_time_is_honored_despite_clock_skew(
    harness: AgentHarness,
) -> None:
    harness.clock.skew_s = -3600.0
    harness.manager.skew_ms = 3_600_000
    now_ms = int(harness.clock.now() * 1000) + 3_600_000
    await harness.start_manager()
    harness.manager.assign(task(start_after_ms=now_ms + 5000))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_READY)
    began = harness.clock.monotonic()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert 4.0 < harness.clock.monotonic() - began < 6.0


@agent_test
async def test_a_stopped_task_serves_until_it_has_left_the_routes(harness: AgentHarness) -> None:
    await running(harness, task(port=80))
    harness.manager.assign(task(port=80, desired=TASK_STATE_SHUTDOWN))
    await harness.clock.sleep(0.9)
    assert harness.runtime.running() == {"t1"}
    harness.manager.send(ManagerMessage(left=LeftTasks(ids=["t1", "unknown"])))
    await harness.clock.sleep(0.9)
    assert not harness.runtime.running()
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)
    assert [one.task_id for one in await harness.runtime.containers()] == ["t1"]


@agent_test
async def test_a_removed_task_leaves_nothing(harness: AgentHarness) -> None:
    await running(harness)
    harness.manager.assign(task(desired=TASK_STATE_REMOVE))
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)
    harness.manager.unassign("tasks", "t1")
    await harness.until(lambda: not harness.disk.list_dir(STATE / "tasks"))
    assert await harness.runtime.containers() == []


@agent_test
async def test_an_unassigned_task_is_stopped_and_removed(harness: AgentHarness) -> None:
    await running(harness)
    harness.manager.unassign("tasks", "t1")
    await harness.until(lambda: not harness.disk.list_dir(STATE / "tasks"))
    assert await harness.runtime.containers() == []


@agent_test
async def test_a_pull_is_cancelled_when_the_task_is_stopped(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(prepare_s="1000"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    harness.manager.assign(task(desired=TASK_STATE_SHUTDOWN, prepare_s="1000"))
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)


@agent_test
async def test_a_container_that_vanishes_has_failed(harness: AgentHarness) -> None:
    await running(harness)
    harness.runtime.lose("t1")
    await harness.until_state("t1", TASK_STATE_FAILED)


@agent_test
async def test_an_engine_outage_fails_no_task(harness: AgentHarness) -> None:
    await running(harness)
    harness.runtime.available = False
    harness.manager.assign(task(), task("t2"))
    await harness.clock.sleep(5)
    harness.runtime.available = True
    await harness.until_state("t2", TASK_STATE_RUNNING)
    assert harness.manager.state("t1") == TASK_STATE_RUNNING
    assert harness.runtime.starts["t1"] == 1


@agent_test
async def test_a_task_waits_for_its_secret_which_never_reaches_the_disk(
    harness: AgentHarness,
) -> None:
    wanted = task()
    wanted.spec.containers[0].secrets.append(
        FileReference(id="s1", name="password", target="/run/secrets/password")
    )
    wanted.spec.containers[0].configs.append(
        FileReference(id="c1", name="page", target="/page.html")
    )
    await harness.start_manager()
    harness.manager.assign(wanted, Config(id="c1", spec=ConfigSpec(name="page", data=b"hello")))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    await harness.clock.sleep(1)
    assert harness.manager.state("t1") == TASK_STATE_PREPARING
    harness.manager.assign(Secret(id="s1", spec=SecretSpec(name="password", data=b"letmein")))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.runtime.prepared["t1"].secrets["s1"].spec.data == b"letmein"
    assert harness.runtime.prepared["t1"].configs["c1"].spec.data == b"hello"
    files = harness.disk.list_dir(STATE / "tasks")
    assert files
    assert not any(b"letmein" in harness.disk.read(STATE / "tasks" / name) for name in files)


@agent_test
async def test_a_task_does_not_start_before_it_is_checkpointed(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.disk.make_dir(STATE / "tasks")
    harness.disk.fail()
    harness.manager.assign(task())
    harness.start_agent()
    await harness.clock.sleep(5)
    assert not harness.runtime.running()
    assert not harness.manager.reports
    harness.disk.recover()
    await harness.until_state("t1", TASK_STATE_RUNNING)


@agent_test
async def test_an_agent_that_restarts_keeps_its_containers(harness: AgentHarness) -> None:
    await running(harness, task(exit_after_s="30"))
    await harness.stop_agent()
    assert harness.runtime.running() == {"t1"}
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_COMPLETE)
    assert harness.runtime.starts["t1"] == 1


@agent_test
async def test_a_restarted_agent_resumes_without_a_manager(harness: AgentHarness) -> None:
    await running(harness, task(port=80), task("t2"))
    harness.manager.assign(task(port=80, desired=TASK_STATE_SHUTDOWN))
    await harness.clock.sleep(0.1)
    await harness.stop_manager()
    await harness.stop_agent()
    harness.start_agent()
    await harness.until(lambda: harness.runtime.running() == {"t2"})
    await harness.start_manager()
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)
    assert harness.runtime.starts["t2"] == 1


@agent_test
async def test_tasks_lost_in_a_power_failure_are_reported_as_failed(harness: AgentHarness) -> None:
    await running(harness)
    await harness.stop_agent()
    harness.runtime.crash()
    harness.disk.crash()
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_FAILED)


@agent_test
async def test_orphaned_containers_are_removed_after_the_first_full_set(
    harness: AgentHarness,
) -> None:
    await harness.runtime.prepare(task("stray"), Dependencies({}, {}, {}))
    await harness.runtime.start("stray")
    harness.start_agent()
    await asyncio.sleep(5)
    assert harness.runtime.running() == {"stray"}
    await harness.start_manager()
    harness.manager.assign(task())
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.until(lambda: harness.runtime.running() == {"t1"})
    assert [one.task_id for one in await harness.runtime.containers()] == ["t1"]


@agent_test
async def test_an_assignment_that_only_confirms_a_report_causes_no_inspection(harness):
    await running(harness)
    await harness.clock.sleep(1)
    inspect, inspected = harness.runtime.inspect, []

    async def recording(task_id):
        inspected.append(task_id)
        return await inspect(task_id)

    harness.runtime.inspect = recording
    confirmed = task()
    confirmed.status.CopyFrom(harness.manager.statuses["t1"])
    harness.manager.assign(confirmed)
    await harness.clock.sleep(1)
    assert inspected == []
    harness.manager.assign(task(desired=TASK_STATE_SHUTDOWN))
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)
    assert inspected
