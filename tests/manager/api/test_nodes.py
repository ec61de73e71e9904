"""Looking up, listing and updating nodes and tasks; explanations, events and networks."""

import pytest

from swarmpy.errors import AlreadyExists, Ambiguous, InUse, InvalidInput, NotFound, StateConflict
from swarmpy.manager.api.lookup import find_node, find_target, find_task
from swarmpy.manager.api.networks import Networks
from swarmpy.manager.api.watch import Events
from swarmpy.manager.api.workloads.tasks import Explain, Tasks
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateNetworkRequest,
    ExplainRequest,
    GetNodeRequest,
    ListEventsRequest,
    ListNetworksRequest,
    ListNodesRequest,
    ListTasksRequest,
    RemoveNetworkRequest,
    UpdateNodeRequest,
)
from swarmpy.pb.objects_pb2 import Event, Service, Stack, Task
from swarmpy.pb.specs_pb2 import NetworkAttachment, NetworkSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    TAINT_EFFECT_NO_EXECUTE,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    Taint,
)
from tests.manager.one_manager import leader_context, nodes_api, put
from tests.support import builders

WEB = builders.service("s1", builders.service_spec("web", replicas=2))


async def context_with_tasks() -> ManagerContext:
    ctx = await leader_context()
    in_stack = builders.service("s2", builders.service_spec("shop_db"))
    in_stack.stack_id = "k1"
    await put(
        ctx.store,
        nodes=[builders.node("w1"), builders.node("w2")],
        stacks=[Stack(id="k1", name="shop")],
        services=[WEB, in_stack],
        tasks=[
            builders.task(
                "old", of=WEB, on="w1", state=TASK_STATE_FAILED, desired=TASK_STATE_SHUTDOWN
            ),
            builders.task("new", of=WEB, on="w2", state=TASK_STATE_RUNNING),
            builders.task("db", of=in_stack, on="w1", state=TASK_STATE_RUNNING),
        ],
    )
    return ctx


async def test_an_update_changes_only_the_fields_that_are_set() -> None:
    ctx = await context_with_tasks()
    nodes = nodes_api(ctx)
    node = await nodes.update_node(UpdateNodeRequest(node="w1", labels_add={"disk": "ssd"}))
    assert (node.spec.availability, dict(node.spec.labels)) == (
        AVAILABILITY_ACTIVE,
        {"disk": "ssd"},
    )
    request = UpdateNodeRequest(
        node="w1", availability=AVAILABILITY_DRAIN, labels_remove=["disk", "missing"]
    )
    node = await nodes.update_node(request)
    assert (node.spec.availability, dict(node.spec.labels)) == (AVAILABILITY_DRAIN, {})
    with pytest.raises(InvalidInput):
        await nodes.update_node(UpdateNodeRequest(node="w1", labels_add={"": "x"}))


async def test_a_taint_is_added_once_with_a_timestamp() -> None:
    ctx = await context_with_tasks()
    nodes = nodes_api(ctx)
    dedicated = Taint(key="dedicated", value="db", effect=TAINT_EFFECT_NO_EXECUTE)
    request = UpdateNodeRequest(node="w1", taints_add=[dedicated])
    [taint] = (await nodes.update_node(request)).spec.taints
    assert (taint.key, taint.value, taint.since_ms) == ("dedicated", "db", ctx.now_ms)
    assert list((await nodes.update_node(request)).spec.taints) == [taint]
    request = UpdateNodeRequest(node="w1", taints_remove=["dedicated", "missing"])
    assert not (await nodes.update_node(request)).spec.taints


async def test_the_node_list_includes_the_leader_and_reachable_managers() -> None:
    listed = await nodes_api(await context_with_tasks()).list_nodes(ListNodesRequest())
    assert {node.id for node in listed.nodes} == {"m1", "w1", "w2"}
    assert (listed.leader_id, list(listed.manager_ids_reachable)) == ("m1", ["m1"])


async def test_a_node_is_found_by_id_hostname_or_prefix() -> None:
    ctx = await leader_context()
    rows = [builders.node(f"abc{number}") for number in range(3)]
    for row, hostname in zip(rows, ["one", "two", "two"], strict=True):
        row.description.hostname = hostname
    await put(ctx.store, nodes=rows)
    view = ctx.store.view
    assert find_node(view, "abc1").id == find_node(view, "abc1").id == "abc1"
    assert (await nodes_api(ctx).get_node(GetNodeRequest(node="one"))).id == "abc0"
    for ambiguous in ("two", "abc"):
        with pytest.raises(Ambiguous):
            find_node(view, ambiguous)
    with pytest.raises(NotFound):
        find_node(view, "three")


async def test_a_slot_resolves_to_its_current_task() -> None:
    view = (await context_with_tasks()).store.view
    assert find_task(view, "web.1").id == "new"
    assert find_task(view, "old").id == "old"
    with pytest.raises(NotFound):
        find_task(view, "web.7")
    assert isinstance(find_target(view, "web"), Service)
    assert isinstance(find_target(view, "web.1"), Task)
    with pytest.raises(NotFound, match="no service or task"):
        find_target(view, "missing")


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        pytest.param(ListTasksRequest(), {"new", "db"}, id="live ones"),
        pytest.param(ListTasksRequest(all=True), {"old", "new", "db"}, id="ended ones too"),
        pytest.param(ListTasksRequest(service="web", all=True), {"old", "new"}, id="of a service"),
        pytest.param(ListTasksRequest(node="w1", all=True), {"old", "db"}, id="on a node"),
        pytest.param(ListTasksRequest(stack="shop"), {"db"}, id="of a stack"),
        pytest.param(
            ListTasksRequest(service="web", node="w1"), set(), id="all filters must match"
        ),
    ],
)
async def test_tasks_are_filtered_by_service_node_and_stack(
    request_: ListTasksRequest, expected: set[str]
) -> None:
    listed = await Tasks(await context_with_tasks()).list_tasks(request_)
    assert {task.id for task in listed.tasks} == expected


async def test_a_task_that_awaits_a_restart_is_listed() -> None:
    ctx = await context_with_tasks()
    await put(ctx.store, tasks=[builders.task("none", of=WEB, state=TASK_STATE_REJECTED)])
    listed = await Tasks(ctx).list_tasks(ListTasksRequest(service="web"))
    assert {task.id for task in listed.tasks} == {"new", "none"}


async def test_explain_reports_why_a_task_is_unschedulable() -> None:
    ctx = await context_with_tasks()
    spec = builders.service_spec(
        "gpu", task=builders.task_spec(constraints=["node.labels.gpu==yes"])
    )
    gpu = builders.service("s3", spec)
    await put(
        ctx.store, services=[gpu], tasks=[builders.task("t9", of=gpu, state=TASK_STATE_PENDING)]
    )
    for target in ("gpu", "t9"):
        explanation = await Explain(ctx).explain(ExplainRequest(target=target))
        (task,) = explanation.tasks
        assert len(task.nodes) == 3
        assert not any(verdict.eligible for verdict in task.nodes)
        assert "no suitable node" in explanation.summary


async def test_events_are_listed_by_id_or_name() -> None:
    ctx = await leader_context()
    events = [
        Event(id="e1", object_id="t1", object_name="web.1"),
        Event(id="e2", object_id="t2", object_name="web.2"),
    ]
    await put(ctx.store, events=events)
    for wanted, expected in (("", ["e1", "e2"]), ("t1", ["e1"]), ("web.2", ["e2"])):
        listed = await Events(ctx).list_events(ListEventsRequest(object=wanted))
        assert [event.id for event in listed.events] == expected


async def test_networks_are_unique_do_not_overlap_and_stay_while_used() -> None:
    ctx = await leader_context()
    networks = Networks(ctx)
    created = await networks.create_network(
        CreateNetworkRequest(spec=NetworkSpec(name="net", subnet="10.9.0.0/24"))
    )
    with pytest.raises(AlreadyExists):
        await networks.create_network(CreateNetworkRequest(spec=NetworkSpec(name="net")))
    with pytest.raises(StateConflict, match="net"):
        await networks.create_network(
            CreateNetworkRequest(spec=NetworkSpec(name="other", subnet="10.9.0.0/16"))
        )
    host = builders.node("n1")
    host.description.subnets.add(subnet="fd00:7::/64", interface="eth0")
    await put(ctx.store, nodes=[host])
    with pytest.raises(StateConflict, match="node n1 has fd00:7::/64 on eth0"):
        await networks.create_network(
            CreateNetworkRequest(spec=NetworkSpec(name="six", ipv6_subnet="fd00:7::/96"))
        )
    service = builders.service("s1", builders.service_spec("web"))
    service.spec.task.networks.append(NetworkAttachment(network="net"))
    await put(ctx.store, services=[service])
    with pytest.raises(InUse, match="web"):
        await networks.remove_network(RemoveNetworkRequest(network="net"))
    async with ctx.store.update() as tx:
        tx.services.delete("s1")
    await networks.remove_network(RemoveNetworkRequest(network=created.id))
    assert not (await networks.list_networks(ListNetworksRequest())).networks
