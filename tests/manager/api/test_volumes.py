"""Creating volumes, listing them with their users, and removing unused ones."""

from typing import Any

import pytest

from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.lookup import find_task
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.volumes import Volumes
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    CreateVolumeRequest,
    DeployStackRequest,
    GetVolumeRequest,
    ListVolumesRequest,
    RemoveServiceRequest,
    RemoveStackRequest,
    RemoveVolumeRequest,
    ScaleServiceRequest,
    UpdateNodeRequest,
)
from swarmpy.pb.objects_pb2 import Stack, Task, Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    ServiceSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_STATE_DOWN,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.manager.one_manager import leader_context, nodes_api, put
from tests.support import builders

DATA = VolumeSpec(name="data", scope=VOLUME_SCOPE_SLOT)


def db_spec() -> ServiceSpec:
    spec = builders.stateful_spec("db", replicas=1)
    spec.task.containers[0].mounts.add(source="data", target="/data")
    return spec


def slot_volume(**fields: Any) -> Volume:
    row = Volume(id="v0", service_id="s1", slot=1, node_ids=["w1"], spec=DATA, **fields)
    row.spec.name = "data-db-0"
    return row


def db_task(task_id: str = "t1", **fields: Any) -> Task:
    owner = builders.service("s1", db_spec())
    row = builders.task(task_id, of=owner, on="w1", state=TASK_STATE_RUNNING)
    row.name = "db-0"
    row.volumes["data"] = "v0"
    for field, value in fields.items():
        setattr(row, field, value)
    return row


async def context_with_volumes(*tasks: Task, node_is_down: bool = False) -> ManagerContext:
    ctx = await leader_context()
    node = builders.node("w1")
    if node_is_down:
        node.status.state = NODE_STATE_DOWN
    await put(
        ctx.store,
        nodes=[node],
        services=[builders.service("s1", db_spec())],
        volumes=[Volume(id="v-data", spec=DATA), slot_volume()],
        tasks=tasks,
    )
    return ctx


def volume(ctx: ManagerContext, volume_id: str = "v0") -> Volume:
    return ctx.store.view.volumes.get(volume_id)


async def test_a_volume_is_declared_once_and_found_by_its_name() -> None:
    ctx = await leader_context()
    volumes = Volumes(ctx)
    created = await volumes.create_volume(CreateVolumeRequest(spec=DATA))
    with pytest.raises(AlreadyExists):
        await volumes.create_volume(CreateVolumeRequest(spec=DATA))
    assert (await volumes.get_volume(GetVolumeRequest(volume="data"))).volume.id == created.id
    await volumes.remove_volume(RemoveVolumeRequest(volume="data"))
    assert volume(ctx, created.id).removing
    await volumes.create_volume(CreateVolumeRequest(spec=DATA))
    with pytest.raises(NotFound):
        await volumes.get_volume(GetVolumeRequest(volume="dat"))


async def test_an_invalid_volume_is_rejected() -> None:
    volumes, spec = Volumes(await leader_context()), VolumeSpec(name="a b")
    with pytest.raises(InvalidInput, match="name"):
        await volumes.create_volume(CreateVolumeRequest(spec=spec))


async def test_volumes_are_listed_with_their_users() -> None:
    ctx = await context_with_volumes(db_task())
    [declared, own] = (await Volumes(ctx).list_volumes(ListVolumesRequest())).volumes
    assert (list(declared.users), list(declared.tasks)) == (["db"], [])
    assert (list(own.users), list(own.tasks)) == (["db"], ["db-0"])
    [on_node] = (await Volumes(ctx).list_volumes(ListVolumesRequest(node="w1"))).volumes
    assert on_node.volume.id == "v0"


@pytest.mark.parametrize("name", ["data", "data-db-0"])
async def test_removing_a_used_volume_fails_and_names_the_user(name: str) -> None:
    ctx = await context_with_volumes(db_task())
    with pytest.raises(InUse, match="used by db"):
        await Volumes(ctx).remove_volume(RemoveVolumeRequest(volume=name))
    with pytest.raises(InUse, match="running task db-0"):
        await Volumes(ctx).remove_volume(RemoveVolumeRequest(volume="data-db-0", force=True))
    assert not volume(ctx).removing


async def test_force_discards_data_on_a_down_node_and_releases_the_waiting_task() -> None:
    waiting = db_task("t2", bound_by="data-db-0")
    waiting.status.state = TASK_STATE_PENDING
    ctx = await context_with_volumes(db_task(), waiting, node_is_down=True)
    await Volumes(ctx).remove_volume(RemoveVolumeRequest(volume="data-db-0", force=True))
    assert volume(ctx).removing
    assert ctx.store.view.tasks.get("t2").desired_state == TASK_STATE_SHUTDOWN


async def test_a_force_removed_volume_that_a_service_mounts_is_recreated() -> None:
    ctx = await leader_context()
    pinned = Volume(id="v1", node_ids=["gone"], spec=DATA)
    pinned.spec.scope = VOLUME_SCOPE_PINNED
    web = builders.service_spec("web")
    web.task.containers[0].mounts.add(source="data", target="/data")
    await put(ctx.store, volumes=[pinned], services=[builders.service("s2", web)])
    await Volumes(ctx).remove_volume(RemoveVolumeRequest(volume="data", force=True))
    [recreated] = [row for row in ctx.store.view.volumes if not row.removing]
    assert (recreated.spec.scope, list(recreated.node_ids)) == (VOLUME_SCOPE_PINNED, [])


@pytest.mark.parametrize("remove_volumes", [False, True], ids=["kept", "removed"])
async def test_a_services_volumes_are_removed_only_on_request(remove_volumes: bool) -> None:
    ctx = await context_with_volumes()
    await Services(ctx).remove_service(RemoveServiceRequest(service="db", volumes=remove_volumes))
    assert volume(ctx).removing is remove_volumes
    assert not volume(ctx, "v-data").removing


@pytest.mark.parametrize("remove_volumes", [False, True], ids=["kept", "removed"])
async def test_a_stacks_volumes_are_removed_only_on_request(remove_volumes: bool) -> None:
    ctx = await leader_context()
    stack = StackSpec(name="shop", volumes=[DATA], services=[db_spec()])
    response = await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    assert ("volume", "data", "created") in [
        (change.kind, change.name, change.action) for change in response.changes
    ]
    await Stacks(ctx).remove_stack(RemoveStackRequest(stack="shop", volumes=remove_volumes))
    [row] = ctx.store.view.volumes
    assert row.removing is remove_volumes


async def test_a_stack_adopts_the_volumes_of_a_removed_stack_with_its_name() -> None:
    ctx = await leader_context()
    left = [
        Volume(id="v1", stack_id="gone", spec=DATA),
        slot_volume(stack_id="gone", made_like="data"),
        Volume(id="v2", stack_id="gone", spec={"name": "logs"}, origin_stack="shop"),
        # Release 0.3 recorded no name, so only the prefix shows whose these were.
        Volume(id="v3", stack_id="gone", spec={"name": "shop_old_data"}),
        Volume(id="v4", stack_id="gone", spec={"name": "other_data"}),
    ]
    await put(ctx.store, volumes=left)
    stack = StackSpec(name="shop", volumes=[DATA], services=[db_spec()])
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))
    shop = ctx.store.view.stacks.resolve("shop").id
    assert [row.stack_id for row in ctx.store.view.volumes] == [shop] * 4 + ["gone"]


async def test_a_stack_cannot_adopt_another_stacks_volume() -> None:
    ctx = await leader_context()
    other = Stack(id="k9", name="other")
    await put(ctx.store, stacks=[other], volumes=[Volume(id="v1", stack_id="k9", spec=DATA)])
    stack = StackSpec(name="shop", volumes=[DATA], services=[db_spec()])
    with pytest.raises(AlreadyExists, match="data"):
        await Stacks(ctx).deploy_stack(DeployStackRequest(spec=stack))


async def test_draining_a_node_with_volumes_records_an_event() -> None:
    caching = builders.task("t2", on="w1")
    caching.spec.containers[0].mounts.add(source="cache", target="/cache")
    ctx = await context_with_volumes(db_task(), caching)
    drain = UpdateNodeRequest(node="w1", availability=AVAILABILITY_DRAIN)
    await nodes_api(ctx).update_node(drain)
    [message] = [event.message for event in ctx.store.view.events if event.reason == "DataStays"]
    assert message == (
        "tasks that use data-db-0 wait until this node is active again; "
        "web would start with an empty volume cache on another node"
    )


async def test_a_stateful_task_is_found_by_its_name() -> None:
    ctx = await context_with_volumes(db_task())
    assert find_task(ctx.store.view, "db-0").id == "t1"
    with pytest.raises(NotFound):
        find_task(ctx.store.view, "db-1")


async def test_a_stateful_service_is_scaled_and_keeps_the_rest_of_its_mode() -> None:
    ctx = await context_with_volumes()
    scaled = await Services(ctx).scale_service(ScaleServiceRequest(service="db", replicas=5))
    assert scaled.spec.stateful.replicas == 5


async def test_a_per_slot_volume_requires_a_stateful_service() -> None:
    ctx = await leader_context()
    await put(ctx.store, volumes=[Volume(id="v-data", spec=DATA)])
    spec = builders.service_spec("web")
    spec.task.containers[0].mounts.add(source="data", target="/data")
    with pytest.raises(InvalidInput, match="'data' has scope slot"):
        await Services(ctx).create_service(CreateServiceRequest(spec=spec))
