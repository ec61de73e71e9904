"""A removal deletes only what it names."""

import pytest

from swarmpy.core.model.service import STACK_LABEL
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.pb.control_pb2 import RemoveStackRequest
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.pb.specs_pb2 import StackSpec
from tests.manager.api.test_stack_ownership import WEB, apply, compose, deploy, edit, everything
from tests.manager.one_manager import leader_context

TABLES = ("services", "cron_jobs", "secrets", "configs", "routes", "network_policies")


async def remove(ctx, **fields):
    return await Stacks(ctx).remove_stack(RemoveStackRequest(stack="shop", **fields))


def remaining(ctx, *tables):
    rows = (row for table in tables for row in ctx.store.view.table(table))
    return sorted(row.spec.name for row in rows if not getattr(row, "removing", False))


def with_volume(name, **settings):
    return compose(services={"db": {**WEB, "volumes": [f"{name}:/data"]}}, volumes={name: settings})


async def test_a_removal_leaves_what_the_file_did_not_declare():
    ctx = await leader_context()
    await apply(ctx, everything("helm"))
    await apply(ctx, StackSpec(name="shop", network_policies=[{"name": "shop_deny"}]))
    others = remaining(ctx, *TABLES)
    await deploy(ctx, everything("own"))
    assert len(remaining(ctx, *TABLES)) > len(others) >= 6

    assert (await remove(ctx)).namespace_kept
    assert remaining(ctx, *TABLES) == others


@pytest.mark.parametrize(
    ("kind", "labels", "is_kept"),
    [("", {}, False), ("Event", {}, False), ("Lease", {}, True), ("", {"team": "a"}, True)],
)
async def test_a_namespace_goes_only_if_nothing_is_left_in_it(kind, labels, is_kept):
    ctx = await leader_context()
    await deploy(ctx, everything("own"))
    await edit(ctx, "stacks", lambda row: row.labels.update(labels))
    if kind:
        row = KubernetesObject(id="k", kind=kind, name="one", namespace="shop")
        await ctx.write(lambda tx: tx.kubernetes_objects.create(row))
    assert (await remove(ctx)).namespace_kept is is_kept
    assert [row.removing for row in ctx.store.view.stacks] == [not is_kept]


@pytest.mark.parametrize("keeps_namespace", [False, True])
async def test_only_the_volumes_of_the_latest_file_are_deleted(keeps_namespace):
    ctx = await leader_context()
    await deploy(ctx, with_volume("real"))
    await deploy(ctx, with_volume("trial"))
    if keeps_namespace:
        await apply(ctx, StackSpec(name="shop", secrets=[{"name": "shop_key", "data": b"x"}]))
    assert (await remove(ctx, volumes=True)).namespace_kept is keeps_namespace
    assert remaining(ctx, "volumes") == ["shop_real"]


async def test_a_volume_that_has_become_external_is_kept():
    ctx = await leader_context()
    await deploy(ctx, with_volume("data"))
    await deploy(ctx, with_volume("shop_data", external=True))
    await remove(ctx, volumes=True)
    assert remaining(ctx, "volumes") == ["shop_data"]


async def test_a_stack_of_the_docker_cli_loses_the_volumes_that_its_services_mount():
    ctx = await leader_context()
    for name in ("real", "trial"):
        spec = with_volume(name)
        spec.services[0].labels[STACK_LABEL] = "shop"
        await apply(ctx, spec)
    await remove(ctx, volumes=True)
    assert remaining(ctx, "services", "volumes") == ["shop_real"]
