"""Objects of several stacks are applied and deleted atomically, and other objects are unchanged."""

from typing import Any

import pytest

from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_CREATE,
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
    DeleteObjectsRequest,
    ObjectName,
    ServiceCare,
)
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.specs_pb2 import (
    ConfigSpec,
    LabelSelector,
    LoadBalancerSpec,
    NetworkSpec,
    ServiceSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_VOLUME,
    AutoscaleConfig,
    Budget,
    DisruptionBudget,
    FileReference,
    Mount,
)
from tests.manager.one_manager import leader_context
from tests.support import builders

SCALE = AutoscaleConfig(name="shop_scale", min_replicas=2, max_replicas=5, cpu_ratio=0.7)
BUDGET = DisruptionBudget(name="shop_spare", min_available=Budget(count=1))


def web(stack: str = "shop", *, replicas: int = 1, conf: bool = False) -> ServiceSpec:
    spec = builders.service_spec(f"{stack}_web", task=builders.task_spec("demo:1"))
    spec.replicated.replicas = replicas
    spec.task.reservations.nano_cpus = 10**9
    spec.task.labels["app"] = "web"
    spec.task.networks.add(network="pods")
    if conf:
        spec.task.containers[0].configs.append(FileReference(name=f"{stack}_conf", target="/c"))
    return spec


async def apply(ctx: ManagerContext, *stacks: StackSpec, **more: Any) -> dict[str, str]:
    request = ApplyObjectsRequest(stacks=stacks, networks=[NetworkSpec(name="pods")], **more)
    return actions_by_object((await Objects(ctx).apply_objects(request)).changes)


async def delete(ctx: ManagerContext, *names: str) -> dict[str, str]:
    objects = [ObjectName(kind=k, name=n) for k, _, n in (name.rpartition(" ") for name in names)]
    return actions_by_object(
        (await Objects(ctx).delete_objects(DeleteObjectsRequest(objects=objects))).changes
    )


def actions_by_object(changes: Any) -> dict[str, str]:
    return {f"{change.kind} {change.name}": change.action for change in changes}


def service(ctx: ManagerContext, name: str) -> ServiceSpec:
    [row] = ctx.store.view.services.by("name", name)
    return row.spec


async def test_objects_of_several_stacks_are_created_in_one_transaction() -> None:
    ctx = await leader_context()
    before = ctx.store.index
    changes = await apply(
        ctx,
        StackSpec(name="shop", services=[web()], configs=[ConfigSpec(name="shop_conf", data=b"1")]),
        StackSpec(name="blog", services=[web("blog")]),
    )
    assert changes == {
        "config shop_conf": "created",
        "service shop_web": "created",
        "service blog_web": "created",
    }
    assert ctx.store.index == before + 1
    assert [row.spec.name for row in ctx.store.view.networks] == ["pods"]


async def test_objects_outside_the_request_are_kept_and_can_be_referenced() -> None:
    ctx = await leader_context()
    await apply(ctx, StackSpec(name="shop", configs=[ConfigSpec(name="shop_conf", data=b"1")]))
    assert await apply(ctx, StackSpec(name="shop", services=[web(conf=True)])) == {
        "service shop_web": "created"
    }
    balancer = LoadBalancerSpec(name="shop_web", selector={"app": "web"})
    assert await apply(ctx, StackSpec(name="shop", load_balancers=[balancer])) == {
        "load balancer shop_web": "created"
    }
    assert await apply(ctx, StackSpec(name="shop", services=[web(conf=True)])) == {
        "service shop_web": "unchanged"
    }
    assert len(ctx.store.view.configs) == len(ctx.store.view.load_balancers) == 1


async def test_a_config_change_updates_services_outside_the_request() -> None:
    ctx = await leader_context()
    conf = ConfigSpec(name="shop_conf", data=b"1")
    await apply(ctx, StackSpec(name="shop", services=[web(conf=True)], configs=[conf]))
    before = service(ctx, "shop_web").task.containers[0].configs[0].id
    conf.data = b"2"
    assert await apply(ctx, StackSpec(name="shop", configs=[conf])) == {
        "config shop_conf": "updated"
    }
    assert service(ctx, "shop_web").task.containers[0].configs[0].id != before


@pytest.mark.parametrize(
    ("mode", "error", "message"),
    [
        pytest.param(
            APPLY_MODE_CREATE, AlreadyExists, "service 'shop_web' already exists", id="create"
        ),
        pytest.param(
            APPLY_MODE_REPLACE, NotFound, "service 'blog_web' does not exist", id="replace"
        ),
    ],
)
async def test_a_mode_violation_rejects_the_whole_request(
    mode: Any, error: type[Exception], message: str
) -> None:
    ctx = await leader_context()
    await apply(ctx, StackSpec(name="shop", services=[web()]))
    before = ctx.store.index
    with pytest.raises(error, match=message):
        await apply(
            ctx,
            StackSpec(name="blog", services=[web("blog")]),
            StackSpec(name="shop", services=[web()]),
            mode=mode,
        )
    assert ctx.store.index == before


async def test_a_dry_run_reports_changes_without_applying_them() -> None:
    ctx = await leader_context()
    before = ctx.store.index
    stack = StackSpec(name="shop", services=[web()])
    assert await apply(ctx, stack, dry_run=True) == {"service shop_web": "created"}
    assert ctx.store.index == before


async def test_autoscalers_and_budgets_survive_reapplying_their_service() -> None:
    ctx = await leader_context()
    stack = StackSpec(name="shop", services=[web()])
    care = [
        ServiceCare(stack="shop", service="shop_web", autoscale=SCALE),
        ServiceCare(
            stack="shop",
            tasks=LabelSelector(labels={"app": "web"}),
            disruption=BUDGET,
        ),
    ]
    with pytest.raises(NotFound, match="autoscaler 'shop_scale' targets service 'shop_web'"):
        await apply(ctx, StackSpec(name="shop"), care=care)
    await apply(ctx, stack)
    assert await apply(ctx, StackSpec(name="shop"), care=care) == {
        "autoscaler shop_scale": "created",
        "disruption budget shop_spare": "created",
    }
    await apply(ctx, stack)
    spec = service(ctx, "shop_web")
    assert (spec.autoscale, spec.disruption) == (SCALE, BUDGET)
    assert set((await apply(ctx, stack, care=care)).values()) == {"unchanged"}


async def test_a_service_applied_without_replicas_keeps_its_count() -> None:
    ctx = await leader_context()
    await apply(ctx, StackSpec(name="shop", services=[web(replicas=7)]))
    await apply(ctx, StackSpec(name="shop", services=[web()]), unsized=["shop_web"])
    assert service(ctx, "shop_web").replicated.replicas == 7
    await apply(ctx, StackSpec(name="shop", services=[web(replicas=2)]))
    assert service(ctx, "shop_web").replicated.replicas == 2


async def test_a_declared_stack_is_applied_as_an_object() -> None:
    ctx = await leader_context()
    stack = StackSpec(name="shop", labels={"tier": "front"})
    assert await apply(ctx, stack, declared=["shop"]) == {"stack shop": "created"}
    assert await apply(ctx, stack, declared=["shop"]) == {"stack shop": "unchanged"}
    await apply(ctx, StackSpec(name="shop", services=[web()]))
    assert ctx.store.view.stacks.resolve("shop").labels["tier"] == "front"


async def test_only_the_named_objects_are_removed() -> None:
    ctx = await leader_context()
    spec = StackSpec(
        name="shop",
        services=[web(conf=True), builders.service_spec("shop_db")],
        configs=[ConfigSpec(name="shop_conf", data=b"1")],
        load_balancers=[LoadBalancerSpec(name="shop_web")],
    )
    await apply(ctx, spec)
    with pytest.raises(InUse, match="config 'shop_conf' is still used by a service"):
        await delete(ctx, "config shop_conf")
    assert await delete(
        ctx, "service shop_web", "config shop_conf", "load balancer shop_web", "service shop_x"
    ) == {
        "service shop_web": "removed",
        "config shop_conf": "removed",
        "load balancer shop_web": "removed",
        "service shop_x": "missing",
    }
    view = ctx.store.view
    assert {row.spec.name: row.removing for row in view.services} == {
        "shop_web": True,
        "shop_db": False,
    }
    assert len(view.configs) == len(view.load_balancers) == 0


async def test_removing_an_autoscaler_keeps_its_service() -> None:
    ctx = await leader_context()
    care = ServiceCare(stack="shop", service="shop_web", autoscale=SCALE)
    await apply(ctx, StackSpec(name="shop", services=[web()]), care=[care])
    assert await delete(ctx, "autoscaler shop_scale") == {"autoscaler shop_scale": "removed"}
    assert not service(ctx, "shop_web").HasField("autoscale")
    assert await delete(ctx, "autoscaler shop_web") == {"autoscaler shop_web": "missing"}


async def test_a_volume_can_be_removed_only_with_its_users() -> None:
    ctx = await leader_context()
    user = web()
    mount = Mount(type=MOUNT_TYPE_VOLUME, source="shop_data", target="/data")
    user.task.containers[0].mounts.append(mount)
    volumes = [VolumeSpec(name="shop_data")]
    await apply(ctx, StackSpec(name="shop", services=[user], volumes=volumes))
    with pytest.raises(InUse, match="volume 'shop_data' is used by shop_web"):
        await delete(ctx, "volume shop_data")
    await delete(ctx, "volume shop_data", "service shop_web")
    assert [row.removing for row in ctx.store.view.volumes] == [True]


async def test_removing_a_stack_removes_its_objects() -> None:
    ctx = await leader_context()
    await apply(ctx, StackSpec(name="shop", services=[web()]))
    assert await delete(ctx, "service shop_web", "stack shop") == {
        "service shop_web": "removed",
        "stack shop": "removed",
    }
    assert ctx.store.view.stacks.resolve("shop").removing


async def test_an_unknown_kind_is_refused() -> None:
    ctx = await leader_context()
    with pytest.raises(InvalidInput, match="unknown kind 'pig'"):
        await delete(ctx, "pig shop_web")


async def test_an_object_may_need_fewer_routes_than_before() -> None:
    ctx = await leader_context()

    def shop(*names: str) -> StackSpec:
        return StackSpec(name="shop", routes=[RouteSpec(name=f"shop_{name}") for name in names])

    def left() -> list[str]:
        return [row.spec.name for row in ctx.store.view.routes]

    await apply(ctx, shop("web", "web_2", "web_3", "other", "other_2"))
    await apply(ctx, shop("web", "web_2"))
    assert left() == ["shop_web", "shop_web_2", "shop_other", "shop_other_2"]
    await delete(ctx, "route shop_other")
    assert left() == ["shop_web", "shop_web_2"]


async def test_a_volume_that_is_replaced_keeps_its_protection() -> None:
    ctx = await leader_context()
    protected = VolumeSpec(
        name="shop_data", backup={"schedule": "@hourly"}, standby={"interval_s": 30}
    )
    await apply(ctx, StackSpec(name="shop", volumes=[protected]))
    edited = VolumeSpec(name="shop_data", labels={"a": "b"})
    await apply(ctx, StackSpec(name="shop", volumes=[edited]), mode=APPLY_MODE_REPLACE)
    spec = ctx.store.view.volumes.resolve("shop_data").spec
    assert (spec.backup, spec.standby) == (protected.backup, protected.standby)
    assert spec.labels["a"] == "b"
