from swarmpy.core.cluster.protocol_versions import SUPPORTED, VersionRange, from_wire, to_wire
from swarmpy.core.network.routing import Endpoint
from swarmpy.errors import NotLeader
from swarmpy.pb.dispatcher_pb2 import (
    Backend,
    ExecInput,
    ExecRequest,
    Frontend,
    LogOptions,
    LogRequest,
    ManagerMessage,
    Managers,
    ServiceEndpoints,
    UsageRequest,
)
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    TASK_STATE_COMPLETE,
    TASK_STATE_RUNNING,
    PortConfig,
)
from tests.agent.fake_manager import FakeManager
from tests.agent.harness import AgentHarness, agent_test, task

BALANCER = ServiceEndpoints(
    id="s1",
    name="web",
    frontends=[
        Frontend(
            port=PortConfig(target=80, published=8080),
            backends=[Backend(task_id="t9", node_id="n2", host="10.0.0.2", port=32768)],
        )
    ],
)


@agent_test
async def test_an_agent_sends_hello_and_heartbeats(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.heartbeats >= 3)
    (hello,) = harness.manager.hellos
    assert (hello.address, hello.description.hostname) == ("10.0.0.1", "one")
    assert dict(hello.description.resources.generic) == {"gpu": 2}
    assert hello.description.engine == "fake"


@agent_test
async def test_a_node_without_an_engine_opens_no_session(harness: AgentHarness) -> None:
    harness.runtime.available = False
    await harness.start_manager()
    harness.start_agent()
    await harness.clock.sleep(10)
    assert not harness.manager.hellos
    harness.runtime.available = True
    await harness.until(lambda: harness.manager.hellos)


@agent_test
async def test_an_agent_follows_a_redirect_to_the_leader(harness: AgentHarness) -> None:
    follower = FakeManager(harness.clock)
    follower.refusal = NotLeader.ask("m2:4243")
    await harness.start_manager("m1", follower)
    await harness.start_manager("m2")
    began = harness.clock.monotonic()
    harness.start_agent()
    await harness.until(lambda: harness.manager.hellos)
    assert harness.clock.monotonic() - began < 1.0


@agent_test
async def test_an_agent_tries_every_manager_it_knows(harness: AgentHarness) -> None:
    harness.known_managers = ["m2:4243", "m1:4243"]
    await harness.start_manager("m1")
    harness.start_agent()
    await harness.until(lambda: harness.manager.hellos)


@agent_test
async def test_tasks_and_routes_outlive_all_managers(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task(exit_after_s="20"), task("t2"), BALANCER)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.stop_manager()
    await harness.clock.sleep(30)
    assert harness.runtime.running() == {"t2"}
    assert harness.data_plane.reachable(8080) == (Endpoint("10.0.0.2", 32768, "t9"),)
    await harness.start_manager()
    await harness.until_state("t1", TASK_STATE_COMPLETE)


@agent_test
async def test_routes_follow_the_balancers(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.hellos)
    harness.manager.assign(BALANCER)
    await harness.until(lambda: harness.data_plane.reachable(8080))
    harness.manager.unassign("service_endpoints", "s1")
    await harness.until(lambda: not harness.data_plane.reachable(8080))


@agent_test
async def test_a_port_that_is_taken_is_tried_again(harness: AgentHarness) -> None:
    harness.data_plane.taken["tcp", 8080] = "address in use"
    await harness.start_manager()
    harness.manager.assign(BALANCER)
    harness.start_agent()
    await harness.until(lambda: harness.data_plane.tables)
    del harness.data_plane.taken["tcp", 8080]
    installed = len(harness.data_plane.tables)
    await harness.until(lambda: len(harness.data_plane.tables) > installed)
    assert harness.data_plane.reachable(8080)
    await harness.clock.sleep(30)
    assert len(harness.data_plane.tables) == installed + 1


@agent_test
async def test_closed_ports_are_reported_once_per_session(harness: AgentHarness) -> None:
    harness.data_plane.taken["tcp", 8080] = "address in use"
    await harness.start_manager()
    harness.manager.assign(BALANCER)
    harness.start_agent()
    await harness.until(lambda: [8080] in harness.manager.closed_ports)
    await harness.stop_manager()
    harness.manager.closed_ports.clear()
    await harness.start_manager()
    await harness.until(lambda: harness.manager.closed_ports)
    del harness.data_plane.taken["tcp", 8080]
    await harness.until(lambda: len(harness.manager.closed_ports) > 1)
    await harness.clock.sleep(30)
    assert harness.manager.closed_ports == [[8080], []]


@agent_test
async def test_a_report_is_sent_again_until_it_is_acknowledged(harness: AgentHarness) -> None:
    harness.manager.acknowledges = False
    await harness.start_manager()
    harness.manager.assign(task())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.stop_manager()
    harness.manager.reports.clear()
    harness.manager.acknowledges = True
    await harness.start_manager()
    await harness.until(lambda: ("t1", TASK_STATE_RUNNING) in harness.manager.reports)


@agent_test
async def test_a_lost_diff_restarts_the_session(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task("t1"), task("t2"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.manager.skip_a_version()
    harness.manager.unassign_silently("tasks", "t2")
    harness.manager.assign(task("t3"))
    await harness.until_state("t3", TASK_STATE_RUNNING)
    await harness.until(lambda: harness.runtime.running() == {"t1", "t3"})
    assert len(harness.manager.hellos) == 2
    assert harness.runtime.starts["t1"] == 1


@agent_test
async def test_roles_and_managers_are_passed_on(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.heartbeats)
    harness.manager.send(ManagerMessage(managers=Managers(api_addresses=["m2:4243", "m1:4243"])))
    harness.manager.send(ManagerMessage(role=NODE_ROLE_MANAGER))
    await harness.until(lambda: harness.received_roles)
    assert harness.received_managers == [["m2:4243", "m1:4243"]]
    assert harness.received_roles == [NODE_ROLE_MANAGER]


@agent_test
async def test_logs_are_published_for_every_requested_task(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(
        task("t1", log="one\ntwo", log_err="oops"), task("t2", log="three"), task("t3", log="no")
    )
    harness.start_agent()
    await harness.until(lambda: len(harness.runtime.running()) == 3)
    options = LogOptions(tail=-1, stdout=True, stderr=True)
    request = LogRequest(id="r1", task_ids=["t1", "t2", "gone"], options=options)
    harness.manager.send(ManagerMessage(logs=request))
    await harness.until(lambda: harness.manager.log_requests_ended == ["r1"])
    found: dict[str, list[bytes]] = {"t1": [], "t2": []}
    for line in harness.manager.lines:
        found[line.task_id].append(line.data)
    assert found == {"t1": [b"one", b"two", b"oops"], "t2": [b"three"]}
    assert harness.manager.warnings == []


@agent_test
async def test_unreadable_logs_produce_a_warning(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task("t1", log="one", unreadable="write-only log driver"))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    options = LogOptions(tail=-1, stdout=True, stderr=True)
    request = LogRequest(id="r1", task_ids=["t1"], options=options)
    harness.manager.send(ManagerMessage(logs=request))
    await harness.until(lambda: harness.manager.log_requests_ended == ["r1"])
    assert harness.manager.warnings == ["cannot read the logs of task t1: write-only log driver"]


@agent_test
async def test_a_command_runs_in_a_task_with_its_input(harness: AgentHarness) -> None:
    harness.manager.stdin = [ExecInput(stdin=b"hello"), ExecInput(end=True)]
    await harness.start_manager()
    harness.manager.assign(task())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    request = ExecRequest(id="r1", task_id="t1", argv=["cat"], stdin=True)
    harness.manager.send(ManagerMessage(exec=request))
    await harness.until(lambda: harness.manager.output and harness.manager.output[-1].exited)
    assert harness.manager.output[0].request_id == "r1"
    assert harness.manager.output[1].stdout == b"hello"


@agent_test
async def test_a_command_that_cannot_run_returns_an_error(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(task())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    request = ExecRequest(id="r1", task_id="t1", argv=["no-such-program"])
    harness.manager.send(ManagerMessage(exec=request))
    await harness.until(lambda: harness.manager.output and harness.manager.output[-1].error)
    assert "no-such-program" in harness.manager.output[-1].error
    assert harness.manager.heartbeats


@agent_test
async def test_an_agent_measures_the_requested_tasks(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.start_agent()
    await harness.until(lambda: harness.manager.heartbeats)
    harness.manager.assign(task("t1"))
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.manager.send(ManagerMessage(usage=UsageRequest(id="q1", task_ids=["t1", "unknown"])))
    await harness.until(lambda: harness.manager.usages)
    (report,) = harness.manager.usages
    assert report.request_id == "q1"
    (usage,) = report.usages
    assert (usage.task_id, usage.memory_bytes) == ("t1", 1 << 20)
    assert usage.at_ms


@agent_test
async def test_an_agent_leaves_a_leader_whose_protocol_versions_it_lacks(
    harness: AgentHarness,
) -> None:
    await harness.start_manager()
    harness.manager.protocols = to_wire({**SUPPORTED, "dispatcher": VersionRange(9, 9)})
    harness.start_agent()
    await harness.until(lambda: len(harness.manager.hellos) >= 3)
    assert harness.manager.heartbeats == 0
    assert from_wire(harness.manager.hellos[0].description.protocols) == SUPPORTED
