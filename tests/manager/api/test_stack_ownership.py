"""A deployment changes only what is its own, and deploys what the file means."""

from contextlib import contextmanager

import pytest
import yaml

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.orchestrator.cron import new_run
from swarmpy.core.release.history import REVISIONS_KEPT
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    DeployStackRequest,
)
from swarmpy.pb.objects_pb2 import DerivedObject, KubernetesObject
from swarmpy.pb.specs_pb2 import SecretSpec, StackSpec
from swarmpy.rpc.call_warnings import handled_by
from tests.manager.one_manager import leader_context

WEB = {"image": "web:1"}
CRON = {"image": "mail:1", "x-cron": "@daily"}
OLD, NEW = (f"sha256:{digit * 64}" for digit in "12")


def compose(name="shop", **sections):
    text = yaml.safe_dump({"services": {"web": WEB}, **sections})
    return load_stack_text(text, name=name, deployed={}).spec


def routed(host, path=""):
    return {**WEB, "x-swarmpy": {"ingress": {"host": host, "port": 80, "path": path or "/"}}}


def everything(key):
    """Return a stack with one object of each kind that a deployment can remove."""
    web = {**routed(f"{key}.example"), "secrets": [key], "configs": [key], "networks": [key]}
    return compose(
        services={key: web, f"{key}-cron": {**CRON, "networks": [key]}},
        networks={key: {}},
        secrets={key: {"content": "hush"}},
        configs={key: {"content": "text"}},
    )


@contextmanager
def warnings():
    found = []
    with handled_by(found.append):
        yield found


async def deploy(ctx, spec, **fields):
    return await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec, **fields))


async def roll_back(ctx, revision, **fields):
    return await deploy(ctx, StackSpec(name="shop"), revision=revision, **fields)


async def apply(ctx, spec):
    await Objects(ctx).apply_objects(ApplyObjectsRequest(stacks=[spec]))


async def edit(ctx, table, change):
    def decide(tx):
        for row in tx.view.table(table):
            with tx.table(table).edit(row.id) as edited:
                change(edited)

    await ctx.write(decide)


def changed(response, action):
    return {change.name for change in response.changes if change.action == action}


@pytest.mark.parametrize("from_0_3", [False, True])
async def test_a_deployment_and_a_rollback_remove_only_what_was_declared(from_0_3):
    ctx = await leader_context()
    await deploy(ctx, compose())
    await deploy(ctx, compose(services={"web": WEB, "extra": WEB}))
    if from_0_3:
        await edit(ctx, "stacks", lambda row: row.ClearField("dropped"))
    await ctx.clock.advance(1)
    await apply(ctx, everything("helm"))
    response = await roll_back(ctx, 1)
    assert changed(response, "removed") == {"shop_extra"}
    assert [row.spec.name for row in response.services] == ["shop_web"]
    for _ in range(2):
        assert changed(await deploy(ctx, compose()), "removed") <= {"shop_extra"}


@pytest.mark.parametrize("from_0_3", [False, True])
async def test_a_dropped_secret_is_removed_after_its_revisions_have_expired(from_0_3):
    ctx = await leader_context()
    await deploy(ctx, compose(secrets={"old": {"content": "hush"}}))
    for number in range(REVISIONS_KEPT + 3):
        await edit(ctx, "stack_revisions", lambda row: row.ClearField("outcome"))  # a good one
        await deploy(ctx, compose(services={"web": {"image": f"web:{number}"}}))
        if from_0_3:
            await edit(ctx, "stacks", lambda row: row.ClearField("dropped"))
    assert not list(map(family_of, ctx.store.view.secrets))


async def test_a_name_that_kubectl_has_reused_is_not_removed():
    ctx = await leader_context()
    await deploy(ctx, compose(services={"web": WEB, "cache": WEB}))
    [cache] = ctx.store.view.services.by("name", "shop_cache")
    await ctx.write(lambda tx: tx.services.delete(cache.id))
    await ctx.clock.advance(1)
    await apply(ctx, compose(services={"cache": WEB}))
    derived = [DerivedObject(kind="service", name="shop_cache")]
    row = KubernetesObject(id="k", kind="Deployment", name="cache", derived=derived)
    await ctx.write(lambda tx: tx.kubernetes_objects.create(row))
    assert not changed(await deploy(ctx, compose()), "removed")
    with warnings() as found:
        await deploy(ctx, compose(services={"cache": WEB}), dry_run=True)
    assert "shop_cache was created with Helm or kubectl" in found[0]


@pytest.mark.parametrize(
    ("host", "path", "shared", "warns"),
    [
        ("SHOP.example", "/", [], True),
        ("shop.example", "/api", [], True),
        ("shop.example", "/api", ["shop.example"], False),
        ("shop.example", "/", ["shop.example"], True),
        ("dev.example", "/", [], False),
    ],
)
async def test_every_plan_and_deployment_names_the_stack_with_the_same_host(
    host, path, shared, warns
):
    ctx = await leader_context()
    await edit(ctx, "clusters", lambda row: row.spec.shared_hosts.extend(shared))
    await deploy(ctx, compose("prod", services={"web": routed("shop.example")}))
    for dry_run in (True, False, False):
        with warnings() as found:
            await deploy(ctx, compose("dev", services={"web": routed(host, path)}), dry_run=dry_run)
        assert any("stack prod also serves shop.example" in text for text in found) == warns


@pytest.mark.parametrize(
    ("first", "second", "is_suspended"),
    [(None, None, True), (None, False, False), (False, False, False), (True, None, False)],
)
async def test_a_suspended_cron_job_stays_so_unless_the_file_says_otherwise(
    first, second, is_suspended
):
    def stack(suspend):
        cron = {"schedule": "@daily"} | ({} if suspend is None else {"suspend": suspend})
        return compose(services={"mail": {**WEB, "x-swarmpy": {"cron": cron}}})

    ctx = await leader_context()
    await deploy(ctx, stack(first))
    await edit(ctx, "cron_jobs", lambda row: setattr(row.spec, "suspend", True))
    await deploy(ctx, stack(second))
    assert not changed(await deploy(ctx, stack(second)), "updated")
    assert [row.spec.suspend for row in ctx.store.view.cron_jobs] == [is_suspended]


@pytest.mark.parametrize(
    ("scaled", "replicas", "warns"), [(4, 1, True), (4, 4, False), (1, 3, False)]
)
async def test_undoing_a_manual_scale_is_a_warning(scaled, replicas, warns):
    ctx = await leader_context()
    await deploy(ctx, compose())
    await edit(ctx, "services", lambda row: setattr(row.spec.replicated, "replicas", scaled))
    with warnings() as found:
        await deploy(ctx, compose(services={"web": {**WEB, "deploy": {"replicas": replicas}}}))
    assert any("shop_web was scaled to" in text for text in found) == warns


@pytest.mark.parametrize(
    ("full", "empty"),
    [
        ({"data": b"hush"}, {}),
        ({"data": b"hush"}, {"data": b"\r\n"}),
        ({"entries": {"a": b"1", "b": b"2"}}, {"entries": {"a": b"1", "b": b""}}),
    ],
)
async def test_a_secret_that_becomes_empty_is_refused_except_in_a_rollback(full, empty):
    def stack(content):
        return StackSpec(name="shop", secrets=[SecretSpec(name="shop_key", **content)])

    ctx, strict = await leader_context(), {"refuse_emptied_secrets": True}
    with warnings() as found:
        for content in (empty, empty, full):
            await deploy(ctx, stack(content), **strict)
    assert len(found) == 1
    assert "secret shop_key is empty" in found[0]
    with pytest.raises(InvalidInput, match="shop_key would become empty"):
        await deploy(ctx, stack(empty), **strict)
    assert changed(await deploy(ctx, stack(empty), dry_run=True), "updated") == {"shop_key"}
    assert changed(await roll_back(ctx, 1, **strict), "updated") == {"shop_key"}


async def test_a_moved_tag_updates_a_cron_job_and_a_rollback_restores_its_digest():
    ctx, spec = await leader_context(), compose(services={"mail": CRON})

    def next_run():
        [cron_job] = ctx.store.view.cron_jobs
        return dict(digests_for(new_run(cron_job, name="1")))

    await deploy(ctx, spec, image_digests={"mail:1": OLD})
    assert not changed(await deploy(ctx, spec), "updated")  # the lookup failed
    assert next_run() == {"mail:1": OLD}
    response = await deploy(ctx, spec, image_digests={"mail:1": NEW})
    [change] = [one for one in response.changes if one.action == "updated"]
    assert [(one.before, one.after) for one in change.fields] == [(OLD, NEW)]
    assert next_run() == {"mail:1": NEW}
    await roll_back(ctx, 1)
    assert next_run() == {"mail:1": OLD}
    following = compose(services={"mail": {**CRON, "pull_policy": "always"}})
    await deploy(ctx, following, image_digests={"mail:1": NEW})
    assert next_run() == {}
