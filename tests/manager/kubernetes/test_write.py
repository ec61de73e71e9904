"""Kubernetes objects are stored, derived, updated by native commands and garbage-collected."""

import pytest

from swarmpy.errors import AlreadyExists, InvalidInput, StateConflict
from swarmpy.pb.control_pb2 import KubernetesWrite, ObjectName
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.rpc.call_warnings import handled_by
from tests.manager.kubernetes.swarm import (
    config_map,
    delete,
    deployment,
    migrated,
    new,
    put,
    row,
    snapshot,
    stored,
    until,
    using,
    write,
)

WIDGETS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


@pytest.fixture
async def swarm():
    async with migrated() as running:
        yield running


def services(swarm):
    return {one.spec.name for one in swarm.store.view.services if not one.removing}


async def test_a_write_stores_the_object_and_its_native_objects_in_one_commit(swarm):
    results = await write(
        swarm.ed, deployment(container=using("configMap", "settings")), config_map()
    )
    assert [result.action for result in results] == ["created", "created"]
    assert results[0].object.version == row(swarm, "Deployment", "app").version
    assert swarm.service("a_app").created_at_ms == results[0].object.created_at_ms
    assert row(swarm, "Deployment", "app").observed_generation == 1


async def test_only_changes_outside_metadata_are_a_new_generation(swarm):
    [first] = await write(swarm.ed, deployment())
    [same] = await write(swarm.ed, deployment())
    assert (same.action, same.object.version) == ("unchanged", first.object.version)
    [labelled] = await write(swarm.ed, deployment(metadata={"labels": {"tier": "web"}}))
    [scaled] = await write(swarm.ed, deployment(replicas=2))
    assert (labelled.object.generation, scaled.object.generation) == (1, 2)
    assert swarm.service("a_app").spec.replicated.replicas == 2


async def test_a_stale_version_refuses_the_whole_request(swarm):
    [first] = await write(swarm.ed, config_map())
    await write(swarm.ed, config_map(value="2"))
    with pytest.raises(StateConflict, match="has been modified"):
        await write(
            swarm.ed, deployment(), put(config_map(value="3"), version=first.object.version)
        )
    with pytest.raises(AlreadyExists):
        await write(swarm.ed, put(config_map(), version=0))
    assert row(swarm, "Deployment", "app") is None


async def test_a_dry_run_writes_nothing(swarm):
    [result] = await write(swarm.ed, deployment(), dry_run=True)
    assert result.action == "created"
    assert row(swarm, "Deployment", "app") is None
    assert "a_app" not in services(swarm)


@pytest.mark.parametrize(
    "data",
    [
        b"[]",
        b"{",
        b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x","namespace":"b"}}',
        b'{"apiVersion":"v9","kind":"ConfigMap","metadata":{"name":"x","namespace":"a"}}',
        b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x","namespace":"a"},"data":1}',
        b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"x","namespace":"a"},"x":NaN}',
    ],
)
async def test_the_leader_validates_what_a_client_sends(swarm, data):
    with pytest.raises(InvalidInput):
        await write(swarm.ed, KubernetesWrite(kind="ConfigMap", namespace="a", name="x", json=data))


async def test_a_namespace_that_is_created_implicitly_is_reported(swarm):
    warnings = []
    with handled_by(warnings.append):
        await write(swarm.admin, config_map(namespace="fresh"), deployment(namespace="fresh"))
    assert "namespace 'fresh' did not exist and was created" in warnings
    assert len(swarm.store.view.stacks.by("name", "fresh")) == 1


async def test_a_workload_waits_for_its_config_map_with_an_event(swarm):
    [result] = await write(swarm.ed, deployment(container=using("configMap", "settings")))
    assert result.object.waiting == 'configmap "settings" not found'
    events = [
        one for one in await snapshot(swarm.ed, ["events"]) if one.object_id == result.object.id
    ]
    assert [event.message for event in events] == [result.object.waiting]
    await write(swarm.ed, config_map())
    await until(swarm, lambda: "a_app" in services(swarm))
    assert not row(swarm, "Deployment", "app").waiting


async def test_an_object_waits_while_its_predecessor_is_being_removed(swarm):
    await write(swarm.ed, deployment())
    old_id = swarm.service("a_app").id
    await write(swarm.ed, delete(deployment()))
    results = await write(swarm.ed, deployment(), config_map())
    assert "being removed" in results[0].object.waiting
    assert swarm.store.view.configs.by("family", "a_settings")
    async with swarm.store.update() as tx:
        tx.services.delete(old_id)
    await until(swarm, lambda: "a_app" in services(swarm))


async def test_two_objects_cannot_own_one_native_object(swarm):
    await write(swarm.ed, deployment())
    with pytest.raises(AlreadyExists, match=r"replicaset\.apps/app and deployment\.apps/app"):
        await write(swarm.ed, deployment() | {"kind": "ReplicaSet"})


async def test_native_changes_show_in_the_object_and_are_not_reverted(swarm):
    await write(swarm.admin, deployment(container={"env": [{"name": "A", "value": "1"}]}))
    await swarm.admin.scale("a_app", 4)
    assert stored(swarm, "Deployment", "app")["spec"]["replicas"] == 4
    spec = ServiceSpec()
    spec.CopyFrom(swarm.service("a_app").spec)
    spec.task.containers[0].image = "hello:2"
    await swarm.admin.update_service("a_app", spec)
    await swarm.admin.restart("a_app")
    version, obj = swarm.service("a_app").spec_version, stored(swarm, "Deployment", "app")
    [container] = obj["spec"]["template"]["spec"]["containers"]
    assert (container["image"], container["env"]) == ("hello:2", [{"name": "A", "value": "1"}])
    obj["spec"]["replicas"] = 2
    await write(swarm.admin, obj)
    service = swarm.service("a_app")
    assert (service.spec.replicated.replicas, service.spec_version) == (2, version)


async def test_a_native_removal_deletes_the_object(swarm):
    await write(swarm.ed, deployment())
    await swarm.ed.delete_objects([ObjectName(kind="service", name="a_app")])
    assert row(swarm, "Deployment", "app") is None


async def test_deleting_a_budget_takes_it_off_the_service(swarm):
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "app"}}}
    budget = new("policy/v1", "PodDisruptionBudget", "budget", spec=spec)
    await write(swarm.ed, deployment())
    await write(swarm.ed, budget)
    await until(swarm, lambda: swarm.service("a_app").spec.HasField("disruption"))
    await write(swarm.ed, delete(budget))
    await until(swarm, lambda: not swarm.service("a_app").spec.HasField("disruption"))


async def test_a_config_map_in_use_is_deleted_and_its_data_goes_with_the_last_user(swarm):
    await write(swarm.ed, config_map(), deployment(container=using("configMap", "settings")))
    [result] = await write(swarm.ed, delete(config_map()))
    assert result.action == "removed"
    assert row(swarm, "ConfigMap", "settings").tombstone
    [again] = await write(swarm.ed, put(config_map(value="2"), version=0))
    assert again.action == "created"
    await write(swarm.ed, delete(config_map()))
    await write(swarm.ed, delete(deployment()))
    async with swarm.store.update() as tx:
        service_id = swarm.service("a_app").id
        tx.services.delete(service_id)
        for revision in tx.view.revisions.by("service_id", service_id):
            tx.revisions.delete(revision.id)
    await until(swarm, lambda: row(swarm, "ConfigMap", "settings") is None)
    assert not swarm.store.view.configs.by("family", "a_settings")


async def test_a_claim_in_use_keeps_its_volume_until_the_workload_is_deleted(swarm):
    claim = new("v1", "PersistentVolumeClaim", "data", spec={"accessModes": ["ReadWriteOnce"]})
    user = deployment(
        container={"volumeMounts": [{"name": "d", "mountPath": "/d"}]},
        pod={"volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]},
    )
    await write(swarm.ed, claim, user)
    [result] = await write(swarm.ed, delete(claim))
    assert result.action == "terminating"
    assert not swarm.store.view.volumes.resolve("a_data").removing
    await write(swarm.ed, delete(user))
    async with swarm.store.update() as tx:
        tx.services.delete(swarm.service("a_app").id)
    await until(swarm, lambda: row(swarm, "PersistentVolumeClaim", "data") is None)
    assert all(one.removing for one in swarm.store.view.volumes.by("name", "a_data"))


async def test_finalizers_delay_a_deletion(swarm):
    await write(swarm.ed, deployment(metadata={"finalizers": ["example.com/keep"]}))
    [result] = await write(swarm.ed, delete(deployment()))
    assert result.action == "terminating"
    assert "deletionTimestamp" in stored(swarm, "Deployment", "app")["metadata"]
    assert "a_app" in services(swarm)
    await write(swarm.ed, deployment())
    assert row(swarm, "Deployment", "app") is None
    assert "a_app" not in services(swarm)


@pytest.mark.parametrize("orphan", [False, True])
async def test_dependents_are_deleted_with_their_owner_unless_orphaned(swarm, orphan):
    [owner] = await write(swarm.ed, config_map())
    reference = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "name": "settings",
        "uid": owner.object.id,
    }
    await write(swarm.ed, deployment(metadata={"ownerReferences": [reference]}))
    await write(swarm.ed, delete(config_map(), orphan=orphan))
    if orphan:
        assert "ownerReferences" not in stored(swarm, "Deployment", "app")["metadata"]
    else:
        await until(swarm, lambda: row(swarm, "Deployment", "app") is None)
    assert ("a_app" in services(swarm)) == orphan


async def test_deleting_a_namespace_deletes_its_objects(swarm):
    namespace = new("v1", "Namespace", "gone", "")
    lease = new("coordination.k8s.io/v1", "Lease", "lock", "gone", spec={})
    await write(swarm.admin, lease, deployment(namespace="gone"), namespace)
    await swarm.admin.login_registry("r.test", "me", "x", namespace="gone")
    await write(swarm.admin, delete(namespace))
    await until(swarm, lambda: not swarm.store.view.kubernetes_objects.by("namespace", "gone"))
    assert not await swarm.admin.registries()
    assert "gone_app" not in services(swarm)


async def test_custom_resources_need_their_definition_and_go_with_it(swarm):
    widget = new("example.com/v1", "Widget", "w", spec={"size": 1})
    with pytest.raises(InvalidInput, match="cannot be stored"):
        await write(swarm.admin, widget)
    await write(swarm.admin, widget, WIDGETS)
    assert row(swarm, "Widget", "w").resource == "widgets"
    await write(swarm.admin, delete(WIDGETS))
    await until(swarm, lambda: row(swarm, "Widget", "w") is None)
