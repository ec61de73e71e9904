"""Planning a deployment as a dry run, and rolling a stack back."""

from __future__ import annotations

import pytest

from swarmpy.core.stack.history import REVISIONS_KEPT
from swarmpy.errors import Clash, NotFound
from swarmpy.manager.api.stacks import Stacks
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ListStackRevisionsRequest,
    RemoveStackRequest,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, SecretSpec, StackSpec
from swarmpy.pb.types_pb2 import FileReference
from swarmpy.testing import builders
from tests.manager.one_manager import leading_seat, put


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


async def deploy(seat: Seat, spec: StackSpec, **fields: object) -> DeployStackResponse:
    request = DeployStackRequest(spec=spec, **fields)  # type: ignore[arg-type]
    return await Stacks(seat).deploy_stack(request)


async def numbers(seat: Seat) -> list[int]:
    answer = await Stacks(seat).list_stack_revisions(ListStackRevisionsRequest(stack="shop"))
    return [row.number for row in answer.revisions]


async def test_a_plan_reports_changes_without_applying_them() -> None:
    seat = await leading_seat()
    await put(seat.store, nodes=[builders.node("n1")])
    before = seat.store.index
    planned = await deploy(seat, shop(), dry_run=True)
    assert seat.store.index == before
    assert {change.action for change in planned.changes} == {"created"}
    (told,) = planned.forecasts
    assert (told.service, told.started) == ("shop_web", 1)
    await deploy(seat, shop())
    planned = await deploy(seat, shop("web:2", b"two"), dry_run=True)
    (web,) = [change for change in planned.changes if change.kind == "service"]
    assert {one.field.rpartition(".")[2]: one.after for one in web.fields} == {
        "image": "web:2",
        "id": "shop_page.2",
    }
    assert not (await deploy(seat, shop(), dry_run=True)).forecasts


async def test_a_plan_reports_that_no_node_has_a_volume_driver() -> None:
    seat = await leading_seat()
    node = builders.node("n1")
    node.description.plugins.append("volume/local")
    await put(seat.store, nodes=[node])
    wanted = shop()
    wanted.volumes.add(name="shop_data", driver="nodriver")
    wanted.services[0].task.containers[0].mounts.add(source="shop_data", target="/d")
    (told,) = (await deploy(seat, wanted, dry_run=True)).forecasts
    assert not told.nodes
    assert "volume driver nodriver" in told.reason


async def test_a_plan_that_is_out_of_date_is_refused() -> None:
    seat = await leading_seat()
    first = await deploy(seat, shop(), dry_run=True)
    deployed = await deploy(seat, shop(), check_index=first.index)
    with pytest.raises(Clash, match="has changed"):
        await deploy(seat, shop("web:2"), check_index=first.index)
    again = await deploy(seat, shop("web:2"), dry_run=True)
    assert again.index == deployed.index
    assert (await deploy(seat, shop("web:2"), check_index=again.index)).index != again.index


async def test_a_stack_rollback_restores_its_configs_and_secrets() -> None:
    seat = await leading_seat()
    await deploy(seat, shop())
    await deploy(seat, shop("web:2", b"two", b"k2"))
    await deploy(seat, shop("web:2", b"two", b"k2"))
    assert await numbers(seat) == [1, 2]
    assert b"k2" not in b"".join(row.SerializeToString() for row in seat.store.view.stack_revisions)
    answer = await deploy(seat, StackSpec(name="shop"), revision=1)
    container = answer.services[0].spec.task.containers[0]
    view = seat.store.view
    assert container.image == "web:1"
    assert view.configs.get(container.configs[0].id).spec.data == b"one"
    assert view.secrets.get(container.secrets[0].id).spec.data == b"k1"
    assert await numbers(seat) == [1, 2, 3]
    with pytest.raises(NotFound, match="no revision 9"):
        await deploy(seat, StackSpec(name="shop"), revision=9)


async def test_the_number_of_stack_revisions_is_limited() -> None:
    seat = await leading_seat()
    for number in range(REVISIONS_KEPT + 3):
        await deploy(seat, shop(f"web:{number}"))
    assert await numbers(seat) == list(range(4, REVISIONS_KEPT + 4))
    await Stacks(seat).remove_stack(RemoveStackRequest(stack="shop"))
    assert seat.store.view.stacks.by("name", "shop")[0].removing
