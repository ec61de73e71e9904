"""An agent and its pods, in virtual time."""

import pytest

from swarmpy.core.container.step import UNROUTE_MAX_S
from swarmpy.core.model.pod import DEADLINE_EXCEEDED
from swarmpy.pb.dispatcher_pb2 import LogOptions, LogRequest, ManagerMessage
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import (
    CONTAINER_RESTART_ALWAYS,
    CONTAINER_RESTART_NEVER,
    CONTAINER_RESTART_UNSPECIFIED,
    ContainerRestart,
    ContainerSpec,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    ContainerStatus,
    ExecAction,
    Hook,
    PortConfig,
    Probe,
)
from tests.agent.harness import AgentHarness, agent_test
from tests.agent.network.test_gossip_sync import RING, add_member

READY = Probe(exec=ExecAction(command=["ready"]), period_s=1)
ALIVE = Probe(exec=ExecAction(command=["alive"]), period_s=1, failure_threshold=2)


def container(name: str, **labels: str) -> ContainerSpec:
    return ContainerSpec(
        name=name, image="i", labels={f"fake.{key}": value for key, value in labels.items()}
    )


def pod(
    *containers: ContainerSpec,
    inits: tuple[ContainerSpec, ...] = (),
    restart: ContainerRestart.ValueType = CONTAINER_RESTART_UNSPECIFIED,
) -> Task:
    task = Task(
        id="t1",
        service_id="s1",
        service_name="web",
        slot=1,
        node_id="n1",
        desired_state=TASK_STATE_RUNNING,
        spec=TaskSpec(containers=containers, init_containers=inits, container_restart=restart),
        ports=[PortConfig(target=80)],
    )
    task.status.state = TASK_STATE_ASSIGNED
    return task


async def begin(harness: AgentHarness, task: Task) -> None:
    await harness.start_manager()
    harness.manager.assign(task)
    harness.start_agent()


def container_status(harness: AgentHarness, name: str) -> ContainerStatus:
    found = harness.manager.statuses["t1"].containers if "t1" in harness.manager.statuses else ()
    return next((one for one in found if one.name == name), ContainerStatus())


def is_unready(harness: AgentHarness) -> bool:
    return harness.manager.statuses["t1"].unready


def message(harness: AgentHarness) -> str:
    return harness.manager.statuses["t1"].message if "t1" in harness.manager.statuses else ""


@agent_test
async def test_a_pod_runs_after_its_init_containers_and_reports_its_ports(
    harness: AgentHarness,
) -> None:
    fetch = container("fetch", exit_after_s="3")
    await begin(harness, pod(container("web"), container("log"), inits=(fetch,)))
    await harness.until(lambda: "fetch: running" in message(harness))
    assert harness.runtime.starts == {"t1/fetch": 1}
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.runtime.starts == {"t1/fetch": 1, "t1/web": 1, "t1/log": 1}
    status = harness.manager.statuses["t1"]
    assert [port.target for port in status.ports] == [80]
    assert [(one.name, one.ready) for one in status.containers] == [
        ("fetch", False), ("web", True), ("log", True),
    ]  # fmt: skip


@agent_test
async def test_a_container_that_ends_is_restarted_in_place(harness: AgentHarness) -> None:
    crashing = container("web", exit_after_s="1", exit_code="3", bad_runs="3")
    await begin(harness, pod(crashing, container("log"), restart=CONTAINER_RESTART_ALWAYS))
    await harness.until(lambda: "back-off 20 s" in container_status(harness, "web").message)
    assert is_unready(harness)
    await harness.until(
        lambda: (
            container_status(harness, "web").restarts == 3
            and container_status(harness, "web").ready
        )
    )
    assert not is_unready(harness)
    assert harness.runtime.starts == {"t1/web": 4, "t1/log": 1}
    assert harness.manager.state("t1") == TASK_STATE_RUNNING


@agent_test
async def test_a_failing_liveness_probe_restarts_only_the_container(harness: AgentHarness) -> None:
    web = container("web", dead_after_s="3", bad_runs="1")
    web.liveness_probe.CopyFrom(ALIVE)
    await begin(harness, pod(web))
    await harness.until(
        lambda: (
            container_status(harness, "web").restarts == 1
            and container_status(harness, "web").ready
        )
    )
    await harness.clock.sleep(30)
    assert (harness.manager.state("t1"), container_status(harness, "web").restarts) == (
        TASK_STATE_RUNNING,
        1,
    )


@agent_test
async def test_an_unready_pod_is_not_announced(harness: AgentHarness) -> None:
    web = container("web", ready_after_s="5", unready_after_s="20")
    web.readiness_probe.CopyFrom(READY)
    harness.membership.set_keys(RING)
    other = add_member(harness, 2)
    await begin(harness, pod(web))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.manager.statuses["t1"].unready

    def is_announced() -> bool:
        return "t1" in {one.task_id for one in other.picture.endpoints.values()}

    assert not is_announced()
    await harness.until(lambda: not harness.manager.statuses["t1"].unready)
    await harness.until(is_announced)
    await harness.until(lambda: harness.manager.statuses["t1"].unready)
    await harness.until(lambda: not is_announced())


@agent_test
async def test_a_restarted_agent_keeps_the_restart_count(harness: AgentHarness) -> None:
    web = container("web", exit_after_s="1", exit_code="3", bad_runs="3")
    await begin(harness, pod(web, container("log"), restart=CONTAINER_RESTART_ALWAYS))
    await harness.until(lambda: "back-off 10 s" in container_status(harness, "web").message)
    await harness.stop_agent()
    harness.start_agent()
    await harness.until(
        lambda: (
            container_status(harness, "web").restarts == 3
            and container_status(harness, "web").ready
        )
    )
    assert harness.runtime.starts == {"t1/web": 4, "t1/log": 1}


@agent_test
async def test_hooks_run_in_the_container_and_count_toward_the_grace_period(
    harness: AgentHarness,
) -> None:
    web = container("web", stop_s="60")
    web.stop_grace_s = 5
    web.post_start.CopyFrom(Hook(exec=ExecAction(command=["echo", "hello"])))
    web.pre_stop.CopyFrom(Hook(exec=ExecAction(command=["echo", "bye"])))
    task = pod(web, container("log"))
    await begin(harness, task)
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert container_status(harness, "web").post_started
    task.desired_state = TASK_STATE_SHUTDOWN
    harness.manager.assign(task)
    began = harness.clock.monotonic()
    await harness.until_state("t1", TASK_STATE_SHUTDOWN)
    took_s = harness.clock.monotonic() - began
    assert took_s == pytest.approx(UNROUTE_MAX_S + 5, abs=0.5), "drain, then grace period"
    task.desired_state = TASK_STATE_REMOVE
    harness.manager.assign(task)
    await harness.until(lambda: not harness.runtime.prepared)


@agent_test
async def test_a_hook_that_fails_ends_its_container(harness: AgentHarness) -> None:
    web = container("web")
    web.post_start.CopyFrom(Hook(exec=ExecAction(command=["sh", "-c", "exit 2"])))
    await begin(harness, pod(web))
    await harness.until(lambda: container_status(harness, "web").restarts == 1)
    await harness.until(lambda: "last run: post-start hook failed: exit code 2" in message(harness))


@agent_test
async def test_a_pod_fails_when_a_container_disappears(harness: AgentHarness) -> None:
    await begin(harness, pod(container("web"), container("log")))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.lose("t1", "log")
    await harness.until_state("t1", TASK_STATE_FAILED)
    assert harness.manager.statuses["t1"].error == "container log no longer exists"
    await harness.until(lambda: not harness.runtime.running())


@agent_test
async def test_an_engine_outage_restarts_no_container(harness: AgentHarness) -> None:
    await begin(harness, pod(container("web"), container("log")))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.runtime.available = False
    await harness.clock.sleep(20)
    harness.runtime.available = True
    await harness.clock.sleep(40)
    assert harness.manager.state("t1") == TASK_STATE_RUNNING
    assert harness.runtime.starts == {"t1/web": 1, "t1/log": 1}


@agent_test
async def test_logs_are_read_from_all_containers_or_from_one(harness: AgentHarness) -> None:
    await begin(harness, pod(container("web", log="w"), container("log", log="l")))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    for number, (name, expected) in enumerate(
        {"": {("web", b"w"), ("log", b"l")}, "log": {("log", b"l")}}.items()
    ):
        harness.manager.lines.clear()
        options = LogOptions(tail=-1, stdout=True, stderr=True, container=name)
        request = LogRequest(id=f"r{number}", task_ids=["t1"], options=options)
        harness.manager.send(ManagerMessage(logs=request))
        await harness.until(
            lambda wanted=f"r{number}": wanted in harness.manager.log_requests_ended
        )  # type: ignore[misc]
        assert {(line.container, line.data) for line in harness.manager.lines} == expected


@agent_test
async def test_followed_logs_continue_after_a_container_restart(harness: AgentHarness) -> None:
    web = container("web", exit_after_s="3", bad_runs="1", log="w")
    await begin(harness, pod(web, container("log"), restart=CONTAINER_RESTART_ALWAYS))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    options = LogOptions(tail=-1, stdout=True, stderr=True, container="web", follow=True)
    request = LogRequest(id="r1", task_ids=["t1"], options=options)
    harness.manager.send(ManagerMessage(logs=request))
    await harness.until(lambda: [line.data for line in harness.manager.lines] == [b"w", b"w"])
    assert harness.manager.log_requests_ended == []
    harness.runtime.kill("t1", container="log")
    task = pod(web, container("log"), restart=CONTAINER_RESTART_ALWAYS)
    task.desired_state = TASK_STATE_SHUTDOWN
    harness.manager.assign(task)
    await harness.until(lambda: harness.manager.log_requests_ended == ["r1"])


def sidecar(name: str, position: int, **labels: str) -> ContainerSpec:
    spec = container(name, **labels)
    spec.sidecar_position = position
    return spec


@agent_test
async def test_sidecars_start_in_order_restart_and_end_with_the_main_container(
    harness: AgentHarness,
) -> None:
    task = pod(
        container("work", exit_after_s="30"),
        sidecar("proxy", 1, exit_after_s="10", bad_runs="1", exit_code="1"),
        sidecar("log", 3),
        inits=(container("fetch", exit_after_s="3"),),
        restart=CONTAINER_RESTART_NEVER,
    )
    await begin(harness, task)
    await harness.until(lambda: "fetch: running" in message(harness))
    assert list(harness.runtime.starts) == ["t1/proxy", "t1/fetch"]
    await harness.until_state("t1", TASK_STATE_COMPLETE)
    assert list(harness.runtime.starts.items()) == [
        ("t1/proxy", 2), ("t1/fetch", 1), ("t1/log", 1), ("t1/work", 1),
    ]  # fmt: skip
    await harness.until(lambda: container_status(harness, "proxy").state == CONTAINER_STATE_ENDED)
    assert container_status(harness, "log").state == CONTAINER_STATE_ENDED


@agent_test
async def test_a_pod_fails_at_its_active_deadline(harness: AgentHarness) -> None:
    task = pod(container("web"), restart=CONTAINER_RESTART_ALWAYS)
    task.spec.pod.active_deadline_s = 20
    await begin(harness, task)
    await harness.until_state("t1", TASK_STATE_FAILED)
    status = harness.manager.statuses["t1"]
    assert status.error == DEADLINE_EXCEEDED
    assert 20_000 <= status.since_ms - status.accepted_at_ms < 21_000


@agent_test
async def test_a_message_names_its_container_even_if_it_contains_that_name(
    harness: AgentHarness,
) -> None:
    failing = container("code", exit_after_s="1", exit_code="3")
    await begin(harness, pod(container("web"), failing, restart=CONTAINER_RESTART_NEVER))
    await harness.until(lambda: "exit code 3" in message(harness))
    assert message(harness) == "code: terminated with exit code 3"
