"""A stored object gives its author no more than a direct write, and Secret values do not leak."""

import asyncio
import base64
from contextlib import aclosing

import pytest

from swarmpy.core.model.kubernetes.kubernetes_object import LAST_APPLIED, object_of
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.audit_pb2 import AuditQuery
from swarmpy.pb.control_pb2 import KubernetesWrite, ObjectName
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
from tests.manager.kubernetes.test_write import WIDGETS
from tests.manager.tenants import manifest, stack

CANARY = "user:$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/"
ENCODED = base64.b64encode(CANARY.encode()).decode()
PRIVILEGED = {"securityContext": {"privileged": True}}
ED = "system:serviceaccount:a:ed"


@pytest.fixture
async def swarm(tmp_path):
    async with migrated(tmp_path) as running:
        yield running


def secret(name="token", namespace="a"):
    annotations = {LAST_APPLIED: f'{{"stringData":{{"auth":"{CANARY}"}}}}'}
    return new(
        "v1", "Secret", name, namespace, {"annotations": annotations}, data={"auth": ENCODED}
    )


def reads(verb="get", namespace="a", name=""):
    return [AccessQuestion(verb=verb, resource="secrets", namespace=namespace, name=name)]


def leaks(*messages):
    data = b"".join(message.SerializeToString() for message in messages)
    return CANARY.encode() in data or ENCODED.encode() in data


async def grant(swarm, verbs, resources, groups=("*",), namespace="b"):
    rules = [{"verbs": verbs, "groups": groups, "resources": resources}]
    name = f"{namespace}_extra"
    binding = {"name": name, "role": name, "users": [ED]}
    roles = [{"name": name, "rules": rules}]
    await swarm.admin.apply_objects(stack(namespace, roles=roles, role_bindings=[binding]))


async def enforce_baseline(swarm):
    await swarm.admin.update_cluster(settings={"default_pod_security": "baseline"})


@pytest.mark.parametrize(
    "item",
    [
        config_map(namespace="b"),
        config_map(namespace="new"),
        delete(new("v1", "ConfigMap", "cfg", "b")),
        new("v1", "Namespace", "a", ""),
        new("v1", "ResourceQuota", "quota", spec={}),
        new("v1", "PersistentVolume", "root", "", spec={"hostPath": {"path": "/"}}),
        new("rbac.authorization.k8s.io/v1", "Role", "all", rules=[]),
        WIDGETS,
    ],
)
async def test_an_account_needs_the_permission_for_each_kind_and_namespace(swarm, item):
    with pytest.raises(PermissionDenied):
        await write(swarm.ed, config_map("first"), item)
    assert row(swarm, "ConfigMap", "first") is None


@pytest.mark.parametrize("source", ["nfs", "hostPath"])
async def test_a_claim_from_a_template_is_admitted_for_the_author(swarm, source):
    await enforce_baseline(swarm)
    storage = {"nfs": {"server": "nas", "path": "/x"}, "hostPath": {"path": "/x"}}
    await write(
        swarm.admin, new("v1", "PersistentVolume", "disk", "", spec={source: storage[source]})
    )
    db = deployment(container={"volumeMounts": [{"name": "d", "mountPath": "/d"}]})
    db["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "d"}, "spec": {}}]
    await write(swarm.ed, db | {"kind": "StatefulSet"})

    def bound():
        return swarm.store.view.volumes.by("persistent_volume", "disk")

    await until(swarm, lambda: bound() or row(swarm, "StatefulSet", "app").waiting)
    if source == "nfs":
        assert [volume.spec.name for volume in bound()] == ["a_d-app-0"]
    else:
        assert "mount a host path" in row(swarm, "StatefulSet", "app").waiting
        assert not bound()


async def test_a_pod_waits_for_a_claim_whose_binding_is_refused(swarm):
    await enforce_baseline(swarm)
    manual = {"storageClassName": "manual"}
    await write(swarm.ed, new("v1", "PersistentVolumeClaim", "data", spec=manual))
    disk = new("v1", "PersistentVolume", "disk", "", spec=manual | {"hostPath": {"path": "/x"}})
    await write(swarm.admin, disk)
    await until(swarm, lambda: "host path" in row(swarm, "PersistentVolumeClaim", "data").waiting)
    app = deployment(container={"volumeMounts": [{"name": "d", "mountPath": "/d"}]})
    volumes = [{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]
    app["spec"]["template"]["spec"]["volumes"] = volumes
    await write(swarm.ed, app)
    assert row(swarm, "Deployment", "app").waiting == 'persistentvolumeclaim "data" is not bound'
    assert not swarm.store.view.services.by("name", "a_app")


async def test_native_deletes_need_their_permission(swarm):
    with pytest.raises(PermissionDenied):
        await write(swarm.ed, native_deletes=[ObjectName(kind="secret", name="b_pw")])


async def test_create_does_not_allow_replacing_a_native_object(swarm):
    await grant(swarm, ["create"], ["secrets"])
    await write(swarm.ed, secret("own", "b"))
    for name in ("own", "pw"):
        with pytest.raises(PermissionDenied, match="patch secrets"):
            await write(swarm.ed, secret(name, "b") | {"data": {}})


async def test_scale_changes_only_the_replicas_and_reveals_nothing_else(swarm):
    await grant(swarm, ["patch"], ["deployments/scale"])
    scale = deployment("web", 3, {"image": "other"}, namespace="b")
    [result] = await write(swarm.ed, put(scale, subresource="scale"))
    assert object_of(result.object)["spec"] == {"replicas": 3}
    await until(swarm, lambda: swarm.service("b_web").spec.replicated.replicas == 3)
    assert swarm.service("b_web").spec.task.containers[0].image == "hello"


async def test_custom_resources_are_authorized_by_group_and_subresource(swarm):
    widget = new("example.com/v1", "Widget", "w", "b")
    await write(swarm.admin, WIDGETS)
    await grant(swarm, ["*"], ["widgets"], groups=[""])
    with pytest.raises(PermissionDenied):
        await write(swarm.ed, widget)
    await grant(swarm, ["*"], ["widgets"], groups=["example.com"])
    await write(swarm.ed, widget)
    with pytest.raises(PermissionDenied, match="widgets/status"):
        await write(swarm.ed, widget | {"status": {"ready": True}})


async def test_setting_an_owner_needs_the_right_to_delete(swarm):
    await grant(swarm, ["patch"], ["configmaps"])
    obj = stored(swarm, "ConfigMap", "cfg", "b")
    obj["metadata"]["ownerReferences"] = [
        {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "x"}
    ]
    with pytest.raises(PermissionDenied, match="delete configmaps"):
        await write(swarm.ed, obj)


async def test_pod_security_refuses_a_write(swarm):
    await enforce_baseline(swarm)
    with pytest.raises(PermissionDenied, match="PodSecurity"):
        await write(swarm.ed, deployment(container=PRIVILEGED))
    assert row(swarm, "Deployment", "app") is None


@pytest.mark.parametrize("is_labelled", [False, True])
async def test_a_later_derivation_has_only_its_authors_permissions(swarm, is_labelled):
    await enforce_baseline(swarm)
    container = PRIVILEGED | using("configMap", "settings")
    await write(swarm.ed, deployment(container=container))
    if is_labelled:
        await write(swarm.admin, deployment(container=container, metadata={"labels": {"a": "b"}}))
    await write(swarm.admin, config_map(), deployment("other"))
    await until(swarm, lambda: "PodSecurity" in row(swarm, "Deployment", "app").waiting)
    assert not swarm.store.view.services.by("name", "a_app")
    assert swarm.service("a_other")


async def test_a_later_derivation_records_the_pod_security_level(swarm):
    await enforce_baseline(swarm)
    await write(swarm.ed, deployment(container=using("configMap", "settings")))
    await write(swarm.admin, config_map())
    await until(swarm, lambda: swarm.store.view.services.by("name", "a_app"))
    assert swarm.service("a_app").pod_security == "baseline"


async def test_an_account_sees_only_the_kinds_that_it_may_read(swarm):
    await grant(swarm, ["list"], ["configmaps"])
    rows = [one for one in await snapshot(swarm.ed) if getattr(one, "namespace", "") == "b"]
    assert [(one.kind, one.name) for one in rows] == [("ConfigMap", "cfg")]


async def test_values_are_sent_only_to_a_read_that_names_them_and_is_audited(swarm):
    await write(swarm.admin, secret(), secret("other"), secret("token", "b"))
    for client in (swarm.admin, swarm.ed):
        assert not leaks(*await snapshot(client))
        assert not leaks(*await snapshot(client, ()))
    rows = await snapshot(swarm.ed, reads=reads(name="token"))
    assert [(one.namespace, one.name) for one in rows if leaks(one)] == [("a", "token")]
    with pytest.raises(PermissionDenied):
        await snapshot(swarm.ed, reads=reads(namespace="b"))
    audit = await swarm.admin.audit_entries(AuditQuery(user=ED, verb="get"))
    assert ["secret/a_token"] in [list(entry.objects) for entry in audit.entries]
    assert not leaks(await swarm.admin.audit_entries(AuditQuery()))


async def test_a_watch_stops_sending_values_when_the_permission_is_revoked(swarm):
    await grant(swarm, ["watch"], ["secrets"])
    watch = swarm.ed.watch(["kubernetes_objects"], reads=reads("watch", "b"))
    async with aclosing(watch), asyncio.timeout(20):
        await anext(watch)
        await grant(swarm, ["get"], ["pods"])
        await write(swarm.admin, secret("token", "b"))
        with pytest.raises(PermissionDenied):
            await anext(changes async for changes in watch if leaks(*changes.rows))


async def test_a_deletion_does_not_return_values(swarm):
    await write(swarm.admin, secret("token", "b"))
    await grant(swarm, ["delete"], ["secrets"])
    assert not leaks(*await write(swarm.ed, delete(secret("token", "b"))))


async def test_a_redacted_secret_cannot_be_written_back(swarm):
    await write(swarm.ed, secret())
    [redacted] = [one for one in await snapshot(swarm.ed) if getattr(one, "kind", "") == "Secret"]
    request = KubernetesWrite(kind="Secret", namespace="a", name="token", json=redacted.json)
    with pytest.raises(InvalidInput, match="redacted"):
        await write(swarm.ed, request)


async def test_values_written_natively_stay_write_only(swarm):
    await write(swarm.admin, secret("token") | {"data": {"auth": "eA=="}})
    await swarm.admin.apply_objects(manifest(secret("token"), secret("native")))
    await swarm.admin.apply_objects(manifest(config_map()))
    await until(swarm, lambda: row(swarm, "ConfigMap", "settings"))
    assert row(swarm, "Secret", "token") is row(swarm, "Secret", "native") is None
    assert not leaks(*await snapshot(swarm.admin, ["kubernetes_objects", "secrets"], reads=reads()))


async def test_an_ingress_does_not_reveal_its_basic_auth_secret(swarm):
    prefix = "nginx.ingress.kubernetes.io/"
    annotations = {f"{prefix}auth-type": "basic", f"{prefix}auth-secret": "token"}
    backend = {"service": {"name": "web", "port": {"number": 8080}}}
    rule = {
        "host": "b.test",
        "http": {"paths": [{"path": "/x", "pathType": "Prefix", "backend": backend}]},
    }
    ingress = new("networking.k8s.io/v1", "Ingress", "auth", "b", {"annotations": annotations})
    ingress["spec"] = {"rules": [rule]}
    await write(swarm.admin, secret("token", "b"))
    await grant(swarm, ["*"], ["ingresses"])
    with pytest.raises(PermissionDenied, match="get secrets"):
        await write(swarm.ed, ingress)
    await write(swarm.admin, ingress)
    assert leaks(*swarm.store.view.routes)
    assert not leaks(*await snapshot(swarm.ed, ["routes", "events", "kubernetes_objects"]))


async def test_reading_services_does_not_reveal_pod_templates(swarm):
    container = {"env": [{"name": "PASSWORD", "value": ENCODED}]}
    await write(swarm.admin, deployment(container=container, namespace="b"))
    await grant(swarm, ["list"], ["services"])
    rows = await snapshot(swarm.ed, ["services", "revisions", "kubernetes_objects"])
    assert swarm.service("b_app").id in {one.id for one in rows}
    assert not leaks(*rows)
