"""Backup and standby settings of claims, from annotations and StorageClass parameters."""

import asyncio

import pytest

from swarmpy.core.status.standby import standby_problems
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_MANUAL
from tests.kubernetes.apiserver.simulated import CORE
from tests.kubernetes.controllers import cluster as k
from tests.kubernetes.controllers.test_claims import NAMESPACE, disk, simulated, stateful_set

BACKUP, STANDBY = "swarmpy.io/backup", "swarmpy.io/standby"
SAFE = k.new(
    "storage.k8s.io/v1",
    "StorageClass",
    "safe",
    provisioner="swarmpy.io/local",
    parameters={BACKUP: '{schedule: "@hourly", keep: {daily: 14}}', STANDBY: "{every: 5m}"},
)


def annotated(annotations, **fields):
    claim = k.claim(**fields)
    claim["metadata"]["annotations"] = annotations
    return claim


def policies(kubectl, name="shop_data"):
    [spec] = (volume.spec for volume in kubectl.view.volumes.by("name", name))
    assert spec.standby.failover == FAILOVER_MODE_MANUAL
    return (
        spec.backup.schedule if spec.HasField("backup") else None,
        spec.standby.interval_s if spec.HasField("standby") else None,
    )


@simulated
async def test_annotations_override_the_class_which_may_then_be_deleted(kubectl):
    assert await kubectl.apply(SAFE, NAMESPACE, k.claim(storageClassName="safe")) == []
    assert policies(kubectl) == ("@hourly", 300)

    overrides = {BACKUP: "{schedule: '@weekly'}", STANDBY: "false"}
    await kubectl.apply(annotated(overrides, storageClassName="safe"))
    assert policies(kubectl) == ("@weekly", None)

    await kubectl.apply(annotated({STANDBY: "{every: 1m}"}, storageClassName="safe"))
    await kubectl.delete("/apis/storage.k8s.io/v1/storageclasses/safe")
    assert policies(kubectl) == ("@hourly", 60)

    await kubectl.apply(k.claim(storageClassName="safe"))
    assert policies(kubectl) == ("@hourly", None)


@simulated
async def test_the_claims_of_a_stateful_set_get_the_policies_of_their_class(kubectl):
    await kubectl.apply(NAMESPACE, stateful_set(2, storageClassName="safe"))
    names = [volume.spec.name for volume in kubectl.view.volumes if volume.slot]
    assert [policies(kubectl, name) for name in names] == [(None, None)] * 2

    await kubectl.apply(SAFE)
    assert [policies(kubectl, name) for name in names] == [("@hourly", 300)] * 2

    await kubectl.delete("/apis/storage.k8s.io/v1/storageclasses/safe")
    assert [policies(kubectl, name) for name in names] == [("@hourly", 300)] * 2


@simulated
async def test_an_invalid_value_is_refused(kubectl):
    await kubectl.apply(NAMESPACE)
    claim = annotated({STANDBY: "{evry: 30s}"})
    reply = await kubectl.api("POST", f"{CORE}/persistentvolumeclaims", claim)
    assert reply.code == 422
    assert "unknown key 'evry', did you mean 'every'?" in reply.body["message"]
    assert not list(kubectl.view.volumes)


@simulated
async def test_a_claim_on_a_host_path_warns_that_it_is_not_backed_up(kubectl):
    claim = annotated({BACKUP: "true"}, storageClassName="manual")
    warnings = await kubectl.apply(NAMESPACE, disk(), claim)
    assert any(f"{BACKUP}: has no effect: it has driver options" in text for text in warnings)
    assert policies(kubectl) == (None, None)


@simulated
async def test_a_rollback_by_helm_keeps_the_policies_and_an_upgrade_says_what_it_ends(kubectl):
    release = {"meta.helm.sh/release-name": "a", "meta.helm.sh/release-namespace": "shop"}

    async def helm(number, status, annotations):
        secret = k.new("v1", "Secret", f"sh.helm.release.v1.a.v{number}")
        secret["metadata"] |= {"namespace": "shop", "labels": {"status": status}}
        await kubectl.apply(NAMESPACE, secret)
        return "\n".join(await kubectl.apply(annotated(release | annotations)))

    await helm(8, "pending-upgrade", {BACKUP: "{schedule: '@hourly'}"})
    assert "keeps its current backup and standby" in await helm(
        9, "pending-rollback", {STANDBY: "true"}
    )
    assert policies(kubectl) == ("@hourly", None)
    assert "no longer backed up" in await helm(10, "pending-upgrade", {BACKUP: "false"})
    assert policies(kubectl) == (None, None)


@pytest.mark.parametrize("is_template", [False, True])
def test_pools_that_a_later_class_adds_beyond_the_quota_are_a_problem(is_template):
    def quota(size):
        return k.quota(**{"requests.storage": size})

    async def scenario(kubectl):
        async def causes():
            await asyncio.sleep(15)
            found = (one for row in kubectl.view.volumes for one in standby_problems(row, {}, 0))
            return [one.cause for one in found if one.reason == "PoolOverQuota"]

        users = (
            [stateful_set(1, storageClassName="safe")]
            if is_template
            else [k.claim(storageClassName="safe"), k.mounting("data")]
        )
        await kubectl.apply(NAMESPACE, quota("1500Mi"), *users)
        assert await causes() == []
        await kubectl.apply(SAFE)
        [cause] = await causes()
        assert "is exceeded" in cause
        await kubectl.apply(quota("2Gi"))
        assert await causes() == []

    simulated(scenario)()
