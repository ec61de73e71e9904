"""Planning a deployment as a dry run, and rolling a stack back."""

import pytest

from swarmpy.core.release.history import REVISIONS_KEPT
from swarmpy.errors import NotFound, StateConflict
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ListStackRevisionsRequest,
    RemoveStackRequest,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import FileReference
from tests.manager.one_manager import leader_context, put
from tests.support import builders


def shop(image: str = "web:1", page: bytes = b"one", key: bytes = b"k1") -> StackSpec:
    web = builders.service_spec("shop_web", task=builders.task_spec(image))
    container = web.task.containers[0]
    container.configs.append(FileReference(name="shop_page", target="/page"))
    container.secrets.append(FileReference(name="shop_key", target="/key"))
    return StackSpec(
        name="shop",
        services=[web],
        configs=[ConfigSpec(name="shop_page", data=page)],
        secrets=[SecretSpec(name="shop_key", data=key)],
    )


async def deploy(ctx: ManagerContext, spec: StackSpec, **fields: object) -> DeployStackResponse:
    request = DeployStackRequest(spec=spec, **fields)  # type: ignore[arg-type]
    return await Stacks(ctx).deploy_stack(request)


async def numbers(ctx: ManagerContext) -> list[int]:
    response = await Stacks(ctx).list_stack_revisions(ListStackRevisionsRequest(stack="shop"))
    return [row.number for row in response.revisions]


async def test_a_plan_reports_changes_without_applying_them() -> None:
    ctx = await leader_context()
    await put(ctx.store, nodes=[builders.node("n1")])
    before = ctx.store.index
    planned = await deploy(ctx, shop(), dry_run=True)
    assert ctx.store.index == before
    assert {change.action for change in planned.changes} == {"created"}
    (forecast,) = planned.forecasts
    assert (forecast.service, forecast.started) == ("shop_web", 1)
    await deploy(ctx, shop())
    planned = await deploy(ctx, shop("web:2", b"two"), dry_run=True)
    (web,) = [change for change in planned.changes if change.kind == "service"]
    assert {
        field_change.field.rpartition(".")[2]: field_change.after for field_change in web.fields
    } == {
        "image": "web:2",
        "id": "shop_page.2",
    }
    assert not (await deploy(ctx, shop(), dry_run=True)).forecasts


async def test_a_plan_reports_that_no_node_has_a_volume_driver() -> None:
    ctx = await leader_context()
    node = builders.node("n1")
    node.description.plugins.append("volume/local")
    await put(ctx.store, nodes=[node])
    wanted = shop()
    wanted.volumes.add(name="shop_data", driver="nodriver")
    wanted.services[0].task.containers[0].mounts.add(source="shop_data", target="/d")
    (forecast,) = (await deploy(ctx, wanted, dry_run=True)).forecasts
    assert not forecast.nodes
    assert "volume driver nodriver" in forecast.reason


async def test_a_plan_that_is_out_of_date_is_refused() -> None:
    ctx = await leader_context()
    first = await deploy(ctx, shop(), dry_run=True)
    deployed = await deploy(ctx, shop(), check_index=first.index)
    with pytest.raises(StateConflict, match="has changed"):
        await deploy(ctx, shop("web:2"), check_index=first.index)
    again = await deploy(ctx, shop("web:2"), dry_run=True)
    assert again.index == deployed.index
    assert (await deploy(ctx, shop("web:2"), check_index=again.index)).index != again.index


async def test_a_stack_rollback_restores_its_configs_and_secrets() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop())
    await deploy(ctx, shop("web:2", b"two", b"k2"))
    await deploy(ctx, shop("web:2", b"two", b"k2"))
    assert await numbers(ctx) == [1, 2]
    assert b"k2" not in b"".join(row.SerializeToString() for row in ctx.store.view.stack_revisions)
    response = await deploy(ctx, StackSpec(name="shop"), revision=1)
    container = response.services[0].spec.task.containers[0]
    view = ctx.store.view
    assert container.image == "web:1"
    assert view.configs.get(container.configs[0].id).spec.data == b"one"
    assert view.secrets.get(container.secrets[0].id).spec.data == b"k1"
    assert await numbers(ctx) == [1, 2, 3]
    with pytest.raises(NotFound, match="no revision 9"):
        await deploy(ctx, StackSpec(name="shop"), revision=9)


async def test_the_number_of_stack_revisions_is_limited() -> None:
    ctx = await leader_context()
    for number in range(REVISIONS_KEPT + 3):
        await deploy(ctx, shop(f"web:{number}"))
    assert await numbers(ctx) == list(range(4, REVISIONS_KEPT + 4))
    await Stacks(ctx).remove_stack(RemoveStackRequest(stack="shop"))
    assert ctx.store.view.stacks.by("name", "shop")[0].removing
