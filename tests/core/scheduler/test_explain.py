from collections.abc import Sequence

import pytest

from swarmpy.core.scheduler.explain import (
    MAX_TASKS_EXPLAINED,
    ExplainInput,
    explain_service,
    explain_task,
)
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    Node,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED as COMPLETED
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_HEALTHY as HEALTHY
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_STARTED as STARTED
from swarmpy.pb.specs_pb2 import DependencyCondition, Placement
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_ACCEPTED,
    TASK_STATE_COMPLETE,
    TASK_STATE_NEW,
    TASK_STATE_PREPARING,
    TASK_STATE_READY,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortConfig,
)
from tests.core.scheduler.placement_builders import node, service, task

NOW_MS = 1_000_000
RUNNING = TASK_STATE_RUNNING


def explain_input(
    nodes: Sequence[Node] = (), services: Sequence[Service] = (), tasks: Sequence[Task] = ()
) -> ExplainInput:
    return ExplainInput(nodes, services, tasks, NOW_MS)


def test_every_filter_is_explained_on_every_node_also_after_the_first_failure() -> None:
    nodes = [node("a", cpus=1), node("b", cpus=4, labels={"disk": "ssd"}, state=NODE_STATE_DOWN)]
    row = task("t", cpus=2, placement=Placement(constraints=["node.labels.disk==ssd"]))
    explained = explain_task(row, explain_input(nodes, tasks=[row]))
    [of_task] = explained.tasks
    result = {
        verdict.hostname: {one.filter: one.passed for one in verdict.filters}
        for verdict in of_task.nodes
    }
    assert result == {
        "host-a": {
            "ready": True,
            "priority": True,
            "constraint": False,
            "taint": True,
            "disk": True,
            "resources": False,
        },
        "host-b": {
            "ready": False,
            "priority": True,
            "constraint": True,
            "taint": True,
            "disk": True,
            "resources": True,
        },
    }
    assert not any(verdict.eligible for verdict in of_task.nodes)
    assert all(one.reason for verdict in of_task.nodes for one in verdict.filters)
    assert of_task.nearest_miss == "host-b: restart host-b"
    assert explained.summary.startswith("web.1 is pending: no suitable node; needs ")


def test_the_nearest_miss_suggests_a_fix() -> None:
    others = [task("o", on="a", state=RUNNING, cpus=3)]
    row = task("t", cpus=2)
    explained = explain_task(row, explain_input([node("a")], tasks=[row, *others]))
    assert explained.tasks[0].nearest_miss == (
        "host-a: free up 2.0 cpus on host-a, or reserve less"
    )


def test_a_task_that_will_be_placed_has_no_miss() -> None:
    row = task("t")
    [of_task] = explain_task(row, explain_input([node("a")], tasks=[row])).tasks
    assert of_task.summary == "is about to be scheduled"
    assert of_task.nodes[0].eligible
    assert not of_task.nearest_miss


def test_a_global_task_is_explained_on_its_own_node() -> None:
    row = task("t", on="b", cpus=9)
    [of_task] = explain_task(row, explain_input([node("a"), node("b")], tasks=[row])).tasks
    assert [verdict.node_id for verdict in of_task.nodes] == ["b"]
    gone = explain_task(task("t", on="x"), explain_input([node("a")]))
    assert gone.summary == "web.1 is pending: its node x is not in the swarm"


def with_error(row: Task, error: str) -> Task:
    row.status.error = error
    return row


def starting_at(row: Task, at_ms: int, *, stop_first: bool = False) -> Task:
    row.start_after_ms = at_ms
    row.stop_first = stop_first
    return row


def waiting_for(row: Task, reason: str) -> Task:
    row.pending_reason = reason
    return row


@pytest.mark.parametrize(
    ("row", "sentence"),
    [
        (task("t", on="a", state=RUNNING), "is running on host-a"),
        (
            task("t", on="a", state=RUNNING, desired=TASK_STATE_SHUTDOWN),
            "is being stopped on host-a",
        ),
        (
            waiting_for(task("t", state=TASK_STATE_NEW), "network back has no free address"),
            "is waiting for its addresses and volumes; network back has no free address",
        ),
        (
            task("t", on="a", state=TASK_STATE_PREPARING),
            "is being prepared on host-a",
        ),
        (
            with_error(
                task("t", on="a", state=TASK_STATE_REJECTED, since_ms=NOW_MS - 3000),
                "no registry has the image web:2",
            ),
            "failed on host-a 3 s ago: no registry has the image web:2",
        ),
        (
            task("t", on="a", state=TASK_STATE_COMPLETE, since_ms=NOW_MS - 3000),
            "stopped on host-a 3 s ago: terminated",
        ),
        (
            starting_at(task("t", on="a", state=TASK_STATE_READY), NOW_MS + 4200),
            "is prepared and waiting to start on host-a; starts in 4.2 s, after its restart delay",
        ),
        (
            starting_at(
                task("t", on="a", state=TASK_STATE_READY), NOW_MS + 70_000, stop_first=True
            ),
            "is prepared and waiting to start on host-a; "
            "starts when the previous task has stopped, in 70 s at the latest",
        ),
        (
            task("t", on="down", state=RUNNING),
            "is running on host-down; host-down is not responding",
        ),
        (
            task("t", on="silent", state=TASK_STATE_ACCEPTED),
            "has been accepted on host-silent; on host-silent its engine does not answer; "
            "start the Docker Engine of host-silent; on that host, run: systemctl restart docker",
        ),
        (task("t", desired=TASK_STATE_SHUTDOWN), "is being stopped"),
    ],
    ids=[
        "runs",
        "stopping",
        "no-address",
        "preparing",
        "image-missing",
        "complete",
        "restart-delay",
        "stop-first",
        "node-down",
        "engine-silent",
        "pending-unwanted",
    ],
)
def test_a_task_that_is_not_pending_is_described_by_its_state(row: Task, sentence: str) -> None:
    nodes = [node("a"), node("down", state=NODE_STATE_DOWN), node("silent")]
    nodes[2].status.engine_silence = "its engine does not answer"
    assert explain_task(row, explain_input(nodes, tasks=[row])).tasks[0].summary == sentence


def test_a_restart_shows_how_the_previous_task_failed() -> None:
    before = task(
        "t0", on="a", state=TASK_STATE_REJECTED, desired=TASK_STATE_SHUTDOWN, since_ms=NOW_MS - 1500
    )
    row = task("t1", on="a", state=TASK_STATE_READY)
    with_error(before, "no registry has the image web:2")
    result = explain_task(row, explain_input([node("a")], tasks=[before, row])).summary
    assert result.endswith("; the previous task failed 1.5 s ago: no registry has the image web:2")


def depending(row: Service, *conditions: DependencyCondition.ValueType) -> Service:
    for condition in conditions:
        row.spec.depends_on.add(service="db", condition=condition)
    row.spec.depends_on.add(service="bd")
    return row


def refused_ports(row: Service) -> Service:
    row.allocation_error = "port 80/tcp is already published by service other"
    return row


def scaled_to_0(row: Service) -> Service:
    row.spec.replicated.replicas = 0
    return row


def removing(row: Service) -> Service:
    row.removing = True
    return row


def everywhere(row: Service) -> Service:
    row.spec.ClearField("replicated")
    getattr(row.spec, "global").SetInParent()
    return row


@pytest.mark.parametrize(
    ("row", "summary"),
    [
        (
            depending(service("web"), STARTED, HEALTHY, COMPLETED),
            "web has no tasks: it is waiting until db is running and db is ready "
            "and db has completed and service bd exists",
        ),
        (
            refused_ports(service("web")),
            "web is waiting for its ports: port 80/tcp is already published by service other",
        ),
        (scaled_to_0(service("web")), "web has no tasks: it is scaled to 0"),
        (removing(service("web")), "web is being removed; waiting for its tasks to stop"),
        (
            everywhere(service("web")),
            "web has no tasks: no ready, active node satisfies its constraints and tolerations",
        ),
    ],
    ids=["depends-on", "ports", "scaled-to-0", "removing", "global"],
)
def test_a_service_without_tasks_is_explained(row: Service, summary: str) -> None:
    assert explain_service(row, explain_input([node("a")], [row, service("db")])).summary == summary


def test_tasks_that_are_not_up_are_explained_first() -> None:
    row = service("web")
    row.spec.replicated.replicas = 30
    rows = [task(f"r{i}", on="a", state=RUNNING, slot=i) for i in range(1, 30)]
    rows.append(task("p", cpus=9, slot=30))
    explained = explain_service(row, explain_input([node("a")], [row], rows))
    assert len(explained.tasks) == MAX_TASKS_EXPLAINED
    assert explained.tasks[0].task.id == "p"
    assert explained.summary == (
        "web has 29 of 30 tasks up; web.30 is pending: "
        "no suitable node; needs 9.0 cpus (missing on 1 of 1); "
        "closest match is host-a: reserve at most 4.0 cpus, the capacity of host-a"
    )
    rows.pop()
    row.spec.replicated.replicas = 29
    assert explain_service(row, explain_input([node("a")], [row], rows)).summary == (
        "web is running: 29 of 29 tasks are up"
    )


def test_a_task_on_a_down_node_does_not_count_as_up() -> None:
    row = service("web")
    row.spec.replicated.replicas = 2
    rows = [task("t1", on="a", state=RUNNING, slot=1), task("t2", on="b", state=RUNNING, slot=2)]
    nodes = [node("a"), node("b", state=NODE_STATE_DOWN)]
    assert explain_service(row, explain_input(nodes, [row], rows)).summary == (
        "web has 1 of 2 tasks up; web.2 is running on host-b; host-b is not responding"
    )


def test_a_running_service_reports_its_closed_ports() -> None:
    web = service("web", holds=[PortConfig(target=80, published=8080)])
    nodes = [node("a"), node("b")]
    nodes[1].status.closed_ports.add(port=8080, reason="address already in use")
    nodes[1].status.closed_ports.add(port=9090, reason="is not of this service")
    row = task("t", on="a", state=RUNNING)
    result = explain_service(web, explain_input(nodes, [web], [row])).summary
    assert result == (
        "web is running: 1 of 1 tasks are up; port 8080/tcp is not "
        "open on host-b: address already in use"
    )


@pytest.mark.parametrize(
    ("halt", "why"),
    [
        (Service(paused=True), "paused by a user"),
        (
            Service(rollout=RolloutStatus(state=ROLLOUT_STATE_PAUSED, message="1 of 1 failed")),
            "1 of 1 failed",
        ),
    ],
    ids=["by hand", "after a failure"],
)
def test_paused_updates_are_reported(halt: Service, why: str) -> None:
    web = service("web")
    web.MergeFrom(halt)
    result = explain_service(
        web, explain_input([node("a")], [web], [task("t", on="a", state=RUNNING)])
    )
    assert result.summary == f"web is running: 1 of 1 tasks are up; updates are paused: {why}"
