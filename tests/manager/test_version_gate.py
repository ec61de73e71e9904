"""One registry entry keeps a later feature away from managers of release 0.7, on every path."""

from dataclasses import replace

import grpc
import pytest

from swarmpy.client.client import Client
from swarmpy.client.transport.connection import Connection
from swarmpy.core.cluster import capabilities as registry
from swarmpy.core.cluster.capabilities import CAPABILITIES, RELEASE_0_7, Capability
from swarmpy.core.cluster.protocol_versions import SUPPORTED, to_wire
from swarmpy.core.model.field_search import can_have
from swarmpy.core.scheduler.filters.base import TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import NODE_FILTERS, applicable_filters, pass_all
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.errors import NotFound, SwarmPyError, WrongState
from swarmpy.manager.api.cluster import Clusters
from swarmpy.pb.control_pb2 import (
    DESCRIPTOR,
    CreateConfigRequest,
    ExecClientFrame,
    GetCapabilitiesResponse,
)
from swarmpy.pb.objects_pb2 import Config, Node, Route, Service, Task, Volume
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
)
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.manager.fake_agent import FakeAgent
from tests.manager.one_manager import hello, leader_context, manager_peer, put
from tests.manager.stopped_clock import settle
from tests.manager.two_managers import control, two_managers
from tests.support import builders
from tests.support.operation_count import counting_lines

LATER = Capability("config-labels", "label a config", fields=("ConfigSpec.labels",))
"""It pretends that release 0.7 does not know this field."""
REFUSAL = "cannot label a config: these nodes lack the capability config-labels, .*: "
NEW = [*RELEASE_0_7, LATER.name]


@pytest.fixture(autouse=True)
def later_feature(monkeypatch):
    monkeypatch.setitem(CAPABILITIES, LATER.name, LATER)


def node(node_id, capabilities=RELEASE_0_7, role=NODE_ROLE_MANAGER):
    """Return a ready node, by default of release 0.7."""
    row = builders.node(node_id, role=role)
    row.description.protocols.extend(to_wire(SUPPORTED))
    row.description.capabilities.extend(capabilities)
    return row


def labelled(config_id="c"):
    return Config(id=config_id, spec={"name": config_id, "labels": {"a": "b"}})


async def leader_with(*nodes):
    ctx = await leader_context()
    await put(ctx.store, nodes=nodes)
    return ctx


def promote(node_id):
    def decide(tx):
        with tx.nodes.edit(node_id) as row:
            row.spec.role = NODE_ROLE_MANAGER

    return decide


async def test_a_handler_a_plan_and_a_controller_are_refused_while_a_manager_lacks_it():
    ctx = await leader_with(node("m2"), node("m3", NEW), node("w1", role=NODE_ROLE_WORKER))
    for write in (ctx.write, ctx.dry_run):
        with pytest.raises(WrongState, match=REFUSAL + "m2(?!,)"):
            await write(lambda tx: tx.configs.create(labelled()))
    with pytest.raises(WrongState, match=REFUSAL):
        await put(ctx.store, configs=[labelled()])
    await put(ctx.store, configs=[Config(id="plain")])
    assert [row.id for row in ctx.store.view.configs] == ["plain"]
    assert ctx.store.view.cluster.required_capabilities == []


def down(row):
    row.status.state = NODE_STATE_DOWN
    return row


async def test_a_manager_that_is_down_is_judged_by_what_it_last_reported():
    ctx = await leader_with(down(node("m2", NEW)), down(node("m3")))
    with pytest.raises(WrongState, match=REFUSAL + "m3"):
        await put(ctx.store, configs=[labelled()])
    await ctx.write(lambda tx: tx.nodes.delete("m3"))
    await put(ctx.store, configs=[labelled()])
    assert ctx.store.view.cluster.required_capabilities == [LATER.name]


async def test_a_manager_that_is_restarting_is_believed_only_up_to_0_7():
    absent = node("m2", NEW)
    absent.status.restart_announced_ms = 1
    ctx = await leader_with(absent)
    with pytest.raises(WrongState, match=r"are restarting.*: m2") as refusal:
        await put(ctx.store, configs=[labelled()])
    assert "upgrade" not in refusal.value.remedy
    await put(ctx.store, routes=[Route(id="r", claimed_at_ms={"shop.example": 1})])
    assert ctx.store.view.cluster.required_capabilities == ["route-claims"]


@pytest.mark.parametrize("state", [NODE_STATE_READY, NODE_STATE_DOWN])
async def test_a_manager_that_has_not_connected_since_an_old_release_prevents_only_new_uses(state):
    """The record stops that manager if it is started with its old version."""
    stored = node("m2", ["base"])
    stored.status.state = state
    ctx = await leader_with(stored)
    await put(ctx.store, volumes=[Volume(id="v", anonymous={"target": "/data"})])
    assert ctx.store.view.cluster.required_capabilities == ["data-locations"]
    with pytest.raises(WrongState, match=REFUSAL + "m2"):
        await put(ctx.store, configs=[labelled()])


async def test_after_the_first_use_an_absent_manager_prevents_no_write():
    ctx = await leader_with(node("m2", NEW))
    await put(ctx.store, configs=[labelled("first"), labelled("second")])
    await put(ctx.store, nodes=[Node(id="joining", role=NODE_ROLE_MANAGER)])
    await put(ctx.store, configs=[labelled("third")])
    assert ctx.store.view.cluster.required_capabilities == [LATER.name]


async def test_only_a_node_with_what_the_state_has_used_is_promoted():
    ctx = await leader_with(node("old", role=NODE_ROLE_WORKER), node("new", NEW, NODE_ROLE_WORKER))
    await put(ctx.store, configs=[labelled()])
    await ctx.write(lambda tx: tx.configs.delete("c"))  # the Raft log still has it
    with pytest.raises(WrongState, match=r"node old cannot be a manager: .* uses: config-labels"):
        await ctx.write(promote("old"))
    await ctx.write(promote("new"))


async def test_a_downgraded_manager_is_marked_incompatible(swarm):
    store = swarm.ctx.store
    await put(store, nodes=[down(node("m9", NEW))])
    await put(store, configs=[labelled()])
    message, agent = hello("m9", manager=True), FakeAgent(manager_peer("m9"))
    message.description.capabilities[:] = sorted(RELEASE_0_7)
    agent.send(hello=message)
    swarm.run(agent.run_session(swarm.agents, swarm.leader_state))
    await settle()
    stored = store.view.nodes.get("m9")
    assert "this swarm uses: config-labels" in stored.status.incompatibility
    assert (stored.description.capabilities, agent.received) == (sorted(RELEASE_0_7), [])


async def advertise(managers, **capabilities):
    async with managers.stores["m1"].update() as tx:
        for node_id, names in capabilities.items():
            with tx.nodes.edit(node_id) as row:
                row.description.CopyFrom(node(node_id, names).description)


async def test_a_follower_does_not_forward_the_field_to_an_older_leader():
    async with two_managers() as managers, managers.channel("m2") as channel:
        await advertise(managers, m1=RELEASE_0_7, m2=NEW)
        create = control(channel).CreateConfig
        await create(CreateConfigRequest(spec={"name": "plain", "data": b"x"}))
        request = CreateConfigRequest(spec={"name": "new", "data": b"x", "labels": {"a": "b"}})
        with pytest.raises(WrongState, match=REFUSAL + "m1"), convert_grpc_errors():
            await create(request)
        await advertise(managers, m1=NEW)
        assert (await create(request)).spec.labels == {"a": "b"}


async def test_a_follower_does_not_forward_the_field_in_a_stream_to_an_older_leader(monkeypatch):
    later = Capability("exec-argument", "run a command", fields=("ExecRequest.user",))
    monkeypatch.setitem(CAPABILITIES, later.name, later)

    async def run(**options):
        first = ExecClientFrame(start={"task_id": "t1", "argv": ["id"], **options})
        with convert_grpc_errors():
            await control(channel).Exec(iter([first])).read()

    async with two_managers() as managers, managers.channel("m2") as channel:
        await advertise(managers, m1=RELEASE_0_7, m2=NEW)
        with pytest.raises(SwarmPyError, match=r"lack the capability exec-argument.*: m1"):
            await run(user="33")
        with pytest.raises(NotFound, match="t1"):  # from the leader
            await run()


def test_only_exec_needs_to_pass_its_first_frame_to_the_check_of_the_sdk():
    fields = tuple(name for one in CAPABILITIES.values() for name in one.fields)
    streams = (
        one for one in DESCRIPTOR.services_by_name["Control"].methods if one.client_streaming
    )
    assert [one.name for one in streams if can_have(one.input_type, fields)] == ["Exec"]


async def test_the_sdk_does_not_send_the_field_to_an_older_leader(monkeypatch):
    async def release_0_7(_self, _request):
        return GetCapabilitiesResponse(capabilities=RELEASE_0_7)

    async def create_on_leader():
        async with two_managers() as managers:
            await advertise(managers, m1=RELEASE_0_7, m2=NEW)
            connection = Connection([managers.addresses["m1"]], grpc.aio.insecure_channel)
            async with Client(connection) as client:
                await client.create_config("plain", b"x")
                return await client.create_config("new", b"x", labels={"a": "b"})

    assert (await create_on_leader()).spec.labels == {"a": "b"}
    monkeypatch.setattr(Clusters, "get_capabilities", release_0_7)
    with pytest.raises(WrongState, match=REFUSAL + "m1"):
        await create_on_leader()


async def test_a_feature_of_tasks_needs_every_manager_and_the_node(monkeypatch):
    monkeypatch.setattr(registry, "_NEEDED_BY_TASKS", {})
    monkeypatch.setitem(CAPABILITIES, "task-users", LATER)  # so that the name is removed afterwards
    del CAPABILITIES["task-users"]
    registry._register_for_tasks(
        "task-users", "set a user", lambda spec: any(one.user for one in spec.containers)
    )
    ctx, task = await leader_with(node("m2")), {"containers": [{"user": "33"}]}
    with pytest.raises(WrongState, match="capability task-users"):
        await put(ctx.store, services=[Service(id="s", spec={"name": "s", "task": task})])
    need = TaskRequirements.of(Task(spec=task))
    filters = applicable_filters(NODE_FILTERS, need)
    nodes = node("old"), node("new", [*RELEASE_0_7, "task-users"])
    assert [pass_all(filters, need, NodeInfo(one)) for one in nodes] == [False, True]


async def test_a_row_that_uses_no_capability_is_searched_once_for_all_of_them(monkeypatch):
    async def searches():
        ctx = await leader_with()
        with counting_lines() as lines:
            await put(ctx.store, configs=[Config(id="plain", spec={"name": "plain"})])
        return lines["has_any"]

    before = await searches()
    for number in range(10):
        monkeypatch.setitem(CAPABILITIES, f"c{number}", replace(LATER, name=f"c{number}"))
    assert await searches() == before > 0


async def test_a_write_records_what_any_of_its_rows_uses_and_nothing_else():
    ctx = await leader_with()
    volumes = [Volume(id="a"), Volume(id="b", move={"id": "1"}), Volume(id="c", implicit=True)]
    await put(ctx.store, volumes=volumes)
    assert ctx.store.view.cluster.required_capabilities == ["bound-volumes", "volume-moves"]
