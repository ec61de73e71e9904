"""Crashes and memory kills are counted over an hour, whatever happens to the tasks."""

import pytest

from swarmpy.agent.tasks.task_step import next_step
from swarmpy.core.container.messages import OUT_OF_MEMORY, RESTARTED, describe_exit_code
from swarmpy.core.container.state import Container
from swarmpy.core.container.step import AwaitExit, ObservedState
from swarmpy.manager.dispatcher.statuses import write_status
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.health.summary import health_of
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.objects_pb2 import TaskStatus
from tests.manager.health.states import changed, task, web
from tests.manager.one_manager import leader_context, put
from tests.support import builders as b


def failed(code=1, error=""):
    error = error or describe_exit_code(code)
    return TaskStatus(state=t.TASK_STATE_FAILED, exited=True, exit_code=code, error=error)


class Swarm:
    """One service with a ready replica. Each report is about a task that is then deleted."""

    async def start(self, **fields):
        self.ctx, self.service = await leader_context(guarded=False), web(1, **fields)
        self.service.spec.task.limits.memory_bytes = 16 << 20
        self.service.stack_id = "shop"
        rows = {"services": [self.service], "tasks": [task(of=self.service)]}
        await put(self.ctx.store, nodes=[b.node("n1")], **rows)
        return self

    async def report(self, status, *, after_s=75, times=1, replicas=1, **fields):
        for _ in range(times):
            await self.ctx.clock.advance(after_s)
            rows = [task(2 + n, of=self.service, **fields) for n in range(replicas)]
            ids = [row.id for row in rows]
            await put(self.ctx.store, tasks=rows)
            async with self.ctx.store.update() as tx:
                for task_id in ids:
                    write_status(self.ctx, tx, task_id, status)
            async with self.ctx.store.update() as tx:
                for task_id in ids:
                    tx.tasks.delete(task_id)

    @property
    def causes(self):
        problems = health_of(take_snapshot(self.ctx)).problems
        return [one.cause for one in problems if (one.id, one.reason) == ("s1", "TasksFailing")]


def in_pod(**container):
    entry = {"name": "app", "finished_at_ms": 5, "exited": True, **container}
    return TaskStatus(state=t.TASK_STATE_RUNNING, containers=[entry])


@pytest.mark.parametrize(
    ("status", "cause"),
    [
        (failed(), "exit code 1"),
        (failed(137, OUT_OF_MEMORY), "memory limit of 16 MiB"),
        (in_pod(exit_code=2), "container app: terminated with exit code 2"),
        (in_pod(exit_code=143, killed_because="liveness probe failed"), "liveness probe"),
    ],
)
async def test_the_third_crash_is_a_problem_until_an_hour_has_passed(status, cause):
    swarm = await Swarm().start()
    await swarm.report(status, times=2)
    assert not swarm.causes
    await swarm.report(status)
    assert [cause in found for found in swarm.causes] == [True]
    await swarm.report(status, after_s=3500, times=2)
    await swarm.ctx.clock.advance(3599)
    assert swarm.causes, "it does not flap when earlier crashes leave the window"
    await swarm.ctx.clock.advance(1)
    assert not swarm.causes
    await swarm.report(status)
    assert not swarm.causes


@pytest.mark.parametrize(
    ("status", "options"),
    [
        pytest.param(TaskStatus(state=t.TASK_STATE_COMPLETE, exited=True), {}, id="clean exit"),
        pytest.param(failed(), {"desired_state": t.TASK_STATE_SHUTDOWN}, id="asked to stop"),
        pytest.param(failed(143), {}, id="docker stop"),
        pytest.param(failed(255, RESTARTED), {}, id="reboot"),
        pytest.param(failed(), {"on": "lost"}, id="lost node"),
        pytest.param(failed(), {"spec_version": 7}, id="another version"),
        pytest.param(failed(), {"after_s": 1801}, id="too rare"),
        pytest.param(failed(), {"times": 2, "replicas": 20}, id="many replicas at their start"),
        pytest.param(in_pod(), {}, id="clean exit in a pod"),
        pytest.param(in_pod(exit_code=255, killed_because=RESTARTED), {}, id="reboot of a pod"),
    ],
)
async def test_what_does_not_count(status, options):
    swarm = await Swarm().start()
    await swarm.report(status, **{"times": 5, **options})
    assert not swarm.causes


async def test_replicas_that_had_been_running_count_separately():
    swarm, status = await Swarm().start(), failed()
    status.started_at_ms, status.since_ms = 1, 60_000
    await swarm.report(status, replicas=3)
    assert swarm.causes


async def test_the_failures_of_a_job_do_not_count():
    swarm = await Swarm().start(spec={"replicated_job": {"completions": 1}})
    await swarm.report(failed(), times=5)
    assert not swarm.ctx.store.view.services.get("s1").HasField("crash_history")


@pytest.mark.parametrize(("is_declared", "times"), [(True, 20), (False, 7)])
async def test_crashes_do_not_count_while_another_service_starts(is_declared, times):
    swarm = await Swarm().start(spec={"depends_on": [{"service": "db"}] * is_declared})
    db = changed(b.service("db", b.service_spec("db")), stack_id="shop")
    starting = b.task("db1", of=db, on="n1", state=t.TASK_STATE_STARTING)
    await put(swarm.ctx.store, services=[db], tasks=[starting])
    await swarm.report(failed(), times=times)
    assert not swarm.causes
    await swarm.report(failed(), times=3)
    assert bool(swarm.causes) is not is_declared


async def test_a_new_version_ends_the_problem():
    swarm = await Swarm().start()
    await swarm.report(failed(), times=3)
    assert swarm.causes
    async with swarm.ctx.store.update() as tx:
        with tx.services.edit("s1") as service:
            service.spec_version += 1
    assert not swarm.causes


async def test_killed_child_processes_give_one_problem_and_few_events_that_name_the_limit():
    swarm = await Swarm().start()
    status = TaskStatus(state=t.TASK_STATE_RUNNING, memory_kill_ms=1)
    await swarm.report(status, after_s=60, times=12, replicas=2)
    events = [one.message for one in swarm.ctx.store.view.events if one.reason == "OutOfMemory"]
    assert ["limit of 16 MiB" in text for text in (*events, *swarm.causes)] == [True] * 3
    await swarm.ctx.clock.advance(3600)
    assert not swarm.causes


def test_an_agent_reports_each_memory_kill_once():
    row, container = task(), Container("t1", "c1", running=True, memory_kill_ms=7)
    report = next_step(row, ObservedState(status=row.status, container=container), 10)
    assert (report.status.state, report.status.memory_kill_ms) == (t.TASK_STATE_RUNNING, 7)
    observed = ObservedState(status=report.status, container=container)
    assert next_step(row, observed, 10) == AwaitExit()
