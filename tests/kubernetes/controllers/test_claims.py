"""Binding, release and reclaim of PersistentVolumes, through the Kubernetes API."""

import json

import yaml

from swarmpy.core.model.task import should_run
from swarmpy.manifest.load import load_stack_text
from tests.kubernetes.apiserver.simulated import CORE, MERGE_PATCH, with_api
from tests.kubernetes.controllers import cluster as k

VOLUMES = "/api/v1/persistentvolumes"
KEEP = k.new(
    "storage.k8s.io/v1", "StorageClass", "keep", provisioner="a.test/b", reclaimPolicy="Retain"
)
NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}


def simulated(scenario):
    def test():
        with_api(lambda api: scenario(Kubectl(api)), populated=False)

    return test


class Kubectl:
    def __init__(self, api):
        self.api = api

    @property
    def view(self):
        return self.api.store.view

    async def settle(self):
        await self.api.swarm.run_for(k.SETTLE_S)

    async def apply(self, *objects):
        applied = await self.api.apply_text(yaml.safe_dump_all(objects))
        await self.settle()
        return applied.warnings

    async def claim_in_other_namespace(self):
        claim = k.claim(storageClassName="manual") | {"metadata": {"name": "data"}}
        reply = await self.api("POST", "/api/v1/namespaces/other/persistentvolumeclaims", claim)
        assert reply.code == 201, reply.body
        await self.settle()

    async def delete(self, *paths):
        for path in paths:
            reply = await self.api("DELETE", path)
            assert reply.code in {200, 202}, reply.body
            await self.settle()

    async def patch_volume(self, name, **spec):
        reply = await self.api("PATCH", f"{VOLUMES}/{name}", {"spec": spec}, MERGE_PATCH)
        assert reply.code == 200, reply.body
        await self.settle()
        return reply.warnings

    async def volumes(self):
        """Return name -> (policy, phase, claim)."""
        found = {}
        for item in (await self.api("GET", VOLUMES)).body["items"]:
            spec, claim = item["spec"], item["spec"].get("claimRef")
            found[item["metadata"]["name"]] = (
                spec["persistentVolumeReclaimPolicy"],
                item["status"]["phase"],
                claim and f"{claim['namespace']}/{claim['name']}",
            )
        return found

    async def claims(self):
        """Return "namespace/name" -> the name of its PersistentVolume."""
        items = (await self.api("GET", "/api/v1/persistentvolumeclaims")).body["items"]
        return {
            "{namespace}/{name}".format(**item["metadata"]): item["spec"].get("volumeName")
            for item in items
        }

    def mounts(self):
        """Return pod name, or else service name -> (hostname, id of its volume)."""
        return {
            task.name or task.service_name: (
                self.view.nodes.get(task.node_id).description.hostname,
                *task.volumes.values(),
            )
            for task in self.view.tasks
            if should_run(task) and task.volumes
        }


STATEFUL_SET = "/apis/apps/v1/namespaces/shop/statefulsets/db"
DEPLOYMENT = "/apis/apps/v1/namespaces/shop/deployments/web"
SHOP = "/api/v1/namespaces/shop"


def claim_path(name):
    return f"{CORE}/persistentvolumeclaims/{name}"


def stateful_set(replicas=1, retention=None, **claim):
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/d"}]}
    spec = k.deployment("db", replicas, mounts)["spec"] | {
        "serviceName": "db",
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": k.claim(**claim)["spec"]}],
        "persistentVolumeClaimRetentionPolicy": retention or {},
    }
    return k.new("apps/v1", "StatefulSet", "db", spec=spec)


def on_node(hostname):
    term = {"key": "kubernetes.io/hostname", "operator": "In", "values": [hostname]}
    return {"required": {"nodeSelectorTerms": [{"matchExpressions": [term]}]}}


def disk(name="disk", **fields):
    return k.volume(name, storageClassName="manual", **fields)


@simulated
async def test_retain_keeps_the_data_of_a_stateful_set(kubectl):
    objects = (KEEP, NAMESPACE, stateful_set(storageClassName="keep"))
    await kubectl.apply(*objects)
    mounts = kubectl.mounts()
    [(_, name)] = mounts.values()
    for paths in ([STATEFUL_SET, claim_path("data-db-0")], [SHOP], [SHOP]):
        assert await kubectl.volumes() == {name: ("Retain", "Bound", "shop/data-db-0")}
        assert await kubectl.claims() == {"shop/data-db-0": name}
        await kubectl.delete(*paths)
        assert await kubectl.volumes() == {name: ("Retain", "Released", "shop/data-db-0")}
        assert await kubectl.claims() == {}
        await kubectl.apply(*objects)
        assert kubectl.mounts() == mounts


@simulated
async def test_retain_applies_when_a_stateful_set_deletes_its_claims(kubectl):
    retention = {"whenDeleted": "Delete", "whenScaled": "Delete"}
    await kubectl.apply(KEEP, stateful_set(2, retention, storageClassName="keep"))
    mounts, claims = kubectl.mounts(), await kubectl.claims()
    await kubectl.apply(stateful_set(1, retention, storageClassName="keep"))
    assert list(await kubectl.claims()) == ["shop/data-db-0"]
    await kubectl.delete(STATEFUL_SET)
    assert await kubectl.claims() == {}
    await kubectl.apply(stateful_set(2, retention, storageClassName="keep"))
    assert (kubectl.mounts(), await kubectl.claims()) == (mounts, claims)


@simulated
async def test_deleting_a_namespace_deletes_only_the_data_that_is_not_retained(kubectl):
    kept = (k.claim(storageClassName="keep"), k.mounting("data"))
    await kubectl.apply(KEEP, *kept, stateful_set())
    mounts = kubectl.mounts()
    name = mounts["shop_web"][1]
    assert (await kubectl.volumes())[mounts["shop_db-0"][1]][0] == "Delete"
    await kubectl.delete(SHOP)
    assert await kubectl.volumes() == {name: ("Retain", "Released", "shop/data")}
    await kubectl.apply(k.mounting("data"))
    assert kubectl.mounts() == {}
    await kubectl.apply(*kept)
    assert kubectl.mounts() == {"shop_web": mounts["shop_web"]}


@simulated
async def test_stack_rm_leaves_the_workloads_claims_and_secrets_of_kubectl(kubectl):
    client = kubectl.api.client
    await kubectl.apply(stateful_set(2, {"whenDeleted": "Delete"}), k.secret("key"))
    before = (kubectl.mounts(), await kubectl.claims(), list(kubectl.view.secrets))
    file = "services: {app: {image: app, volumes: ['own:/data']}}\nvolumes: {own: }"
    await client.deploy(load_stack_text(file, name="shop", deployed={}).spec)
    await kubectl.settle()

    assert (await client.remove_stack("shop", volumes=True)).namespace_kept
    await client.wait_gone(stacks=["shop"], timeout_s=60)
    await kubectl.settle()
    assert (kubectl.mounts(), await kubectl.claims(), list(kubectl.view.secrets)) == before


@simulated
async def test_deleting_a_namespace_deletes_the_claims_that_a_stateful_set_has_left(kubectl):
    await kubectl.apply(stateful_set())
    await kubectl.delete(STATEFUL_SET)
    assert await kubectl.claims()
    await kubectl.delete(SHOP)
    assert not list(kubectl.view.volumes)


@simulated
async def test_deleting_a_namespace_deletes_the_claims_that_release_0_7_has_stored(kubectl):
    await kubectl.apply(stateful_set())
    async with kubectl.api.swarm.stores()["m1"].update() as tx:
        for row in tx.view.volumes:
            with tx.volumes.edit(row.id) as volume:
                volume.ClearField("claim")
    await kubectl.delete(SHOP)
    assert not list(kubectl.view.volumes)


@simulated
async def test_a_patched_reclaim_policy_takes_effect(kubectl):
    await kubectl.apply(KEEP, stateful_set(), k.claim(storageClassName="keep"), k.mounting("data"))
    pods = {task.id for task in kubectl.view.tasks}
    kept, deleted = (kubectl.mounts()[pod][1] for pod in ("shop_db-0", "shop_web"))
    await kubectl.patch_volume(kept, persistentVolumeReclaimPolicy="Retain")
    await kubectl.patch_volume(deleted, persistentVolumeReclaimPolicy="Delete")
    assert {task.id for task in kubectl.view.tasks} == pods
    await kubectl.delete(SHOP)
    assert await kubectl.volumes() == {kept: ("Retain", "Released", "shop/data-db-0")}
    [warning] = await kubectl.patch_volume(kept, claimRef=None)
    assert "stays reserved for the claim shop/data-db-0" in warning
    await kubectl.patch_volume(kept, persistentVolumeReclaimPolicy="Delete")
    assert (await kubectl.volumes(), list(kubectl.view.volumes)) == ({}, [])


@simulated
async def test_a_claim_of_the_same_name_gets_the_released_volume_of_a_stateful_set(kubectl):
    await kubectl.apply(KEEP, stateful_set(storageClassName="keep"))
    [mount] = kubectl.mounts().values()
    await kubectl.delete(SHOP)
    await kubectl.apply(k.claim("data-db-0", volumeName=mount[1]), k.mounting("data-db-0"))
    assert kubectl.mounts() == {"shop_web": mount}
    assert await kubectl.claims() == {"shop/data-db-0": mount[1]}


@simulated
async def test_a_released_volume_is_reserved_until_its_claim_ref_is_removed(kubectl):
    own = (k.claim(storageClassName="manual"), k.mounting("data"))
    await kubectl.apply(disk(), *own)
    mounts = kubectl.mounts()
    await kubectl.claim_in_other_namespace()
    await kubectl.apply(k.claim("second", volumeName="disk"))
    await kubectl.delete(DEPLOYMENT, claim_path("data"))
    assert await kubectl.volumes() == {"disk": ("Retain", "Released", "shop/data")}
    assert await kubectl.claims() == {"other/data": None, "shop/second": "disk"}
    await kubectl.apply(disk(), *own)
    assert kubectl.mounts() == mounts
    await kubectl.delete(SHOP)
    assert await kubectl.claims() == {"other/data": None}
    await kubectl.patch_volume("disk", claimRef=None)
    assert await kubectl.volumes() == {"disk": ("Retain", "Bound", "other/data")}


@simulated
async def test_a_reservation_outlives_the_native_volume(kubectl):
    await kubectl.apply(disk(), k.claim(storageClassName="manual"))
    await kubectl.delete(f"{SHOP}/persistentvolumeclaims/data")
    await kubectl.api.client.remove_volume("shop_data")
    await kubectl.claim_in_other_namespace()
    assert await kubectl.volumes() == {"disk": ("Retain", "Released", "shop/data")}


@simulated
async def test_a_new_claim_that_names_another_volume_does_not_get_the_released_one(kubectl):
    await kubectl.apply(disk("a"), disk("b"), k.claim(volumeName="a"))
    await kubectl.delete(claim_path("data"))
    await kubectl.apply(k.claim(volumeName="b"))
    assert await kubectl.volumes() == {
        "a": ("Retain", "Released", "shop/data"),
        "b": ("Retain", "Bound", "shop/data"),
    }
    await kubectl.delete(claim_path("data"), f"{VOLUMES}/a", f"{VOLUMES}/b")
    assert (await kubectl.volumes(), list(kubectl.view.volumes)) == ({}, [])


@simulated
async def test_claims_from_templates_bind_to_volumes_on_their_nodes(kubectl):
    await kubectl.apply(stateful_set(2, storageClassName="manual"))
    assert kubectl.mounts() == {}
    [row] = kubectl.view.kubernetes_objects.by("waiting", "yes")
    assert row.waiting.startswith('persistentvolumeclaim "data-db-0" is not bound: no available')
    await kubectl.apply(*(disk(name, nodeAffinity=on_node("w1")) for name in "abc"))
    await kubectl.api.client.scale("shop_db", 4)
    await kubectl.settle()
    claims = {f"shop/data-db-{ordinal}": name for ordinal, name in enumerate("abc")}
    assert await kubectl.claims() == claims
    mounts = kubectl.mounts()
    assert [node for node, _ in mounts.values()] == ["w1"] * 3
    assert kubectl.view.volumes.get(mounts["shop_db-1"][1]).spec.options["device"] == "/srv/b"
    await kubectl.delete(SHOP)
    await kubectl.apply(stateful_set(3, {"whenDeleted": "Delete"}, storageClassName="manual"))
    assert (kubectl.mounts(), await kubectl.claims()) == (mounts, claims)


@simulated
async def test_existing_claims_keep_their_volume_and_node(kubectl):
    await kubectl.apply(stateful_set(storageClassName="keep"), disk(), k.claim(volumeName="disk"))
    await kubectl.apply(k.mounting("data"))
    mounts, pods = kubectl.mounts(), {task.id for task in kubectl.view.tasks}
    elsewhere = on_node("w1" if mounts["shop_web"][0] != "w1" else "m1")
    await kubectl.apply(KEEP, disk(nodeAffinity=elsewhere), k.volume("a", storageClassName="keep"))
    assert {task.id for task in kubectl.view.tasks} == pods
    assert (await kubectl.volumes())[mounts["shop_db-0"][1]][0] == "Retain"
    for name in ("shop_db", "shop_web"):
        await kubectl.api.client.restart(name)
    await kubectl.apply(stateful_set(3, storageClassName="keep"))
    await kubectl.api.swarm.run_for(30)
    assert not pods & {task.id for task in kubectl.view.tasks if should_run(task)}
    assert mounts.items() < kubectl.mounts().items()
    claims = await kubectl.claims()
    assert claims["shop/data-db-1"] == "a"
    assert claims["shop/data-db-2"] == kubectl.mounts()["shop_db-2"][1]


@simulated
async def test_an_nfs_volume_is_mounted_read_only_on_the_nodes_of_its_affinity(kubectl):
    share = disk(nfs={"server": "nas", "path": "/x", "readOnly": True}, nodeAffinity=on_node("w1"))
    del share["spec"]["hostPath"]
    web = k.mounting("data")
    web["spec"]["replicas"] = 3
    await kubectl.apply(share, k.claim(storageClassName="manual"), web)
    [volume] = kubectl.view.volumes
    assert volume.spec.options["o"] == "addr=nas,ro"
    assert [task.node_id for task in kubectl.view.tasks] == [volume.node_ids[0]] * 3
    assert kubectl.mounts() == {"shop_web": ("w1", volume.id)}


@simulated
async def test_a_new_leader_retains_the_volumes_that_0_2_stored(kubectl):
    claim = k.claim(storageClassName="manual")
    objects = (stateful_set(storageClassName="keep"), claim, k.mounting("data"))
    await kubectl.apply(KEEP, disk(), *objects)
    mounts, volumes = kubectl.mounts(), await kubectl.volumes()
    pods = {task.id for task in kubectl.view.tasks}
    async with kubectl.api.store.update() as tx:
        for stored in tx.view.volumes:
            with tx.volumes.edit(stored.id) as volume:
                volume.ClearField("claim")
        [stored] = tx.view.kubernetes_objects.by("kind", "/PersistentVolume")
        with tx.kubernetes_objects.edit(stored.id) as row:
            obj = json.loads(row.json)
            del obj["spec"]["claimRef"]
            row.json = json.dumps(obj).encode()
    await kubectl.api.swarm.crash("m1")
    kubectl.api.swarm.restart("m1")
    await kubectl.api.swarm.run_for(10)
    assert ({task.id for task in kubectl.view.tasks}, await kubectl.volumes()) == (pods, volumes)
    await kubectl.delete(SHOP)
    await kubectl.claim_in_other_namespace()
    await kubectl.apply(*objects)
    assert kubectl.mounts() == mounts
