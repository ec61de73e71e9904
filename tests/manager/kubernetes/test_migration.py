"""What the first release applied is migrated without a native change, and stored rows stay valid.

golden/first-release-request.json is that release's request for the manifests in tests/release.
golden/format-1.pb is a snapshot with its migrated rows. Neither is ever rewritten.
"""

import json
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import yaml
from google.protobuf.json_format import Parse

from swarmpy.core.model.kubernetes_object import FORMAT, LAST_APPLIED, object_of
from swarmpy.kubernetes.backend import Backend
from swarmpy.kubernetes.machinery.immutable import MIGRATED
from swarmpy.kubernetes.machinery.patch import three_way_merge, with_last_applied
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.api.stacks import Stacks
from swarmpy.manager.kubernetes.controller import KubernetesController
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE
from swarmpy.manager.kubernetes.migration import migrate
from swarmpy.manager.kubernetes.write import KubernetesObjects
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    DeployStackRequest,
    ObjectName,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.transaction_pb2 import StoreSnapshot
from swarmpy.rpc.call_warnings import handled_by
from swarmpy.store.tables import BY_FIELD
from tests.manager import one_manager
from tests.manager.kubernetes.swarm import delete, put
from tests.release.checkout import ROOT

GOLDEN = Path(__file__).parent / "golden"
MANIFESTS = {
    (obj["kind"], obj["metadata"]["name"]): obj
    for name in ("every_kind_kubernetes.yaml", "stateful_kubernetes.yaml")
    for obj in yaml.safe_load_all((ROOT / "tests/release" / name).read_text())
}
NOT_MIGRATED = {("Namespace", "team"), ("Secret", "password")}


async def leader():
    return replace(await one_manager.leader_context(), kubernetes=Backend())


async def released():
    ctx = await leader()
    request = Parse((GOLDEN / "first-release-request.json").read_text(), ApplyObjectsRequest())
    await Objects(ctx).apply_objects(request)
    return ctx


async def settle(ctx):
    for stack in list(ctx.store.view.stacks):
        while await ctx.write(partial(migrate, ctx, ctx.kubernetes, stack.name)):
            pass
    controller = KubernetesController(ctx, ctx.kubernetes)
    for row in [*ctx.store.view.kubernetes_objects] * 2:
        await controller.reconcile(row.id)


@pytest.fixture
async def ctx():
    context = await released()
    await settle(context)
    return context


async def write(ctx, *writes, **fields):
    request = WriteKubernetesObjectsRequest(writes=writes, **fields)
    response = await KubernetesObjects(ctx).write_kubernetes_objects(request)
    await settle(ctx)
    return response


def objects(ctx):
    rows = ctx.store.view.kubernetes_objects
    return {(row.kind, row.name): object_of(row) for row in rows if not row.tombstone}


def native(ctx):
    return [row for table in KIND_OF_TABLE for row in ctx.store.view.table(table)]


def pod_versions(ctx):
    return {row.spec.name: row.spec_version for row in ctx.store.view.services}


def applied(current, manifest):
    last = json.loads(current["metadata"]["annotations"][LAST_APPLIED])
    return put(three_way_merge(last, with_last_applied(manifest), current))


async def apply_manifests(ctx):
    await write(ctx, *(applied(obj, MANIFESTS[key]) for key, obj in objects(ctx).items()))


async def test_a_migration_changes_no_native_object():
    ctx = await released()
    before = native(ctx)
    await settle(ctx)
    assert native(ctx) == before
    assert objects(ctx).keys() == MANIFESTS.keys() - NOT_MIGRATED
    assert [row.waiting for row in ctx.store.view.kubernetes_objects if row.waiting] == []
    uid = objects(ctx)["Deployment", "api"]["metadata"]["uid"]
    assert uid == ctx.store.view.services.resolve("team_api").id


async def test_what_a_stack_file_defines_is_not_migrated():
    ctx = await leader()
    spec = {"name": "shop", "configs": [{"name": "shop_page", "data": b"x"}]}
    await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec))
    await settle(ctx)
    assert objects(ctx) == {}


async def test_scaling_a_migrated_workload_keeps_its_pods(ctx):
    before, obj = pod_versions(ctx), objects(ctx)["StatefulSet", "db"]
    obj["spec"]["replicas"] = 3
    await write(ctx, put(obj))
    assert ctx.store.view.services.resolve("data_db").spec.stateful.replicas == 3
    assert pod_versions(ctx) == before


async def test_applying_the_original_manifests_keeps_pods_volumes_and_budgets(ctx):
    before = pod_versions(ctx), {row.id: row.spec.name for row in ctx.store.view.volumes}
    warnings = []
    with handled_by(warnings.append):
        await apply_manifests(ctx)
    assert (pod_versions(ctx), {row.id: row.spec.name for row in ctx.store.view.volumes}) == before
    assert ctx.store.view.services.resolve("team_api").spec.HasField("disruption")
    stateful = objects(ctx)["StatefulSet", "db"]
    assert stateful["spec"]["selector"] == {"matchLabels": {"app": "db"}}
    assert MIGRATED not in stateful["metadata"]["annotations"]
    assert any("statefulset.apps/db keeps its pods" in text for text in warnings)


async def test_a_later_change_to_a_field_that_the_release_ignored_takes_effect(ctx):
    await apply_manifests(ctx)
    obj = objects(ctx)["StatefulSet", "db"]
    obj["spec"]["template"]["spec"]["securityContext"] = {"fsGroup": 7}
    await write(ctx, put(obj))
    assert ctx.store.view.services.resolve("data_db").spec.task.pod.fs_group == 7


async def test_a_write_only_secret_is_deleted_together_with_its_migrated_user(ctx):
    secret = ObjectName(kind="secret", name="data_password")
    response = await write(ctx, delete(MANIFESTS["StatefulSet", "db"]), native_deletes=[secret])
    assert [change.action for change in response.native_changes] == ["removed"]


async def test_rows_of_format_1_are_read_and_restart_nothing():
    ctx, rows = await leader(), StoreSnapshot.FromString((GOLDEN / "format-1.pb").read_bytes()).rows
    tables = {BY_FIELD[field.name].name: list(table) for field, table in rows.ListFields()}
    for table in tables.values():
        for row in table:
            row.version = 0
    await one_manager.put(ctx.store, **tables)
    before = pod_versions(ctx)
    await settle(ctx)
    assert {row.format for row in ctx.store.view.kubernetes_objects} == {FORMAT}
    assert objects(ctx).keys() == MANIFESTS.keys() - NOT_MIGRATED
    assert objects(ctx)["ConfigMap", "settings"]["data"] == {"mode": "fast"}
    assert pod_versions(ctx) == before
