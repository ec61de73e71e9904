"""The pods of a workload have unique names, can be labeled, and can outlive the workload."""

import copy
from types import SimpleNamespace

import pytest

from swarmpy.manager.controllers.task_preparation import TaskIds
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE, LoadBalancerSpec
from swarmpy.store.view import View
from tests.kubernetes.apiserver.simulated import (
    APPS,
    CORE,
    MERGE_PATCH,
    SimulatedApi,
    account_with,
    with_api,
)

pytestmark = pytest.mark.slow

PODS, SETS = f"{CORE}/pods", f"{APPS}/statefulsets"
BATCH = "/apis/batch/v1/namespaces/shop"
ORPHAN = {"propagationPolicy": "Orphan"}
SPEC = {"containers": [{"name": "c", "image": "db:1", "resources": {"limits": {"cpu": "0.5"}}}]}
TEMPLATE = {
    "metadata": {"labels": {"app": "db", "tier": "x"}, "annotations": {"fake.stop_s": "5"}},
    "spec": SPEC,
}


def workload(kind="StatefulSet", **spec):
    spec = {"replicas": 2, "selector": {"matchLabels": {"app": "db"}}, "template": TEMPLATE} | spec
    return copy.deepcopy(
        {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "db"}, "spec": spec}
    )


def with_claims(size, **spec):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    obj = workload(
        volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": claim}],
        persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"},
        **spec,
    )
    [container] = obj["spec"]["template"]["spec"]["containers"]
    container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    return obj


async def must(api, *request, then_s=0):
    reply = await api(*request)
    assert reply.code < 300, reply.body
    await api.swarm.run_for(then_s)
    return reply.body


async def uids(api, path=PODS):
    items = [item["metadata"] for item in (await must(api, "GET", path))["items"]]
    assert len({item["name"] for item in items}) == len(items)
    return {item["name"]: item["uid"] for item in items}


def label(api, name, metadata=None, **labels):
    patch = {"metadata": {"labels": labels, **(metadata or {})}}
    return api("PATCH", f"{PODS}/{name}", patch, MERGE_PATCH)


async def select_primary(api):
    spec = {"selector": {"app": "db", "role": "primary"}, "ports": [{"port": 5432}]}
    await must(api, "POST", f"{CORE}/services", {"metadata": {"name": "primary"}, "spec": spec})


async def endpoints(api):
    subsets = (await must(api, "GET", f"{CORE}/endpoints/primary")).get("subsets", ())
    return [one["targetRef"]["name"] for subset in subsets for one in subset["addresses"]]


def test_a_replacement_appears_after_its_predecessor_has_disappeared():
    async def scenario(api):
        await must(api, "POST", SETS, workload(replicas=1), then_s=5)
        seen = [await uids(api)]
        await must(api, "DELETE", f"{PODS}/db-0")
        for _ in range(12):
            await api.swarm.run_for(1)
            seen.append(await uids(api))
            if seen[-1] != seen[0]:
                assert seen[0]["db-0"] not in set().union(*api.swarm.running_on().values())
        assert seen[1] == seen[0] != seen[-1]
        assert (await must(api, "GET", f"{PODS}/db-0"))["status"]["phase"] == "Running"

    with_api(scenario, populated=False)


def test_an_id_that_would_repeat_a_generated_name_is_not_used():
    view = View()
    view.tasks.put("a-12345", Task(id="a-12345", service_id="s"))
    drawn = iter(("b-12345", "c-67890", "d-67890", "e-abcde", "f-12345"))
    ids = TaskIds(view, SimpleNamespace(new_id=drawn.__next__))
    assert list(map(ids.new_id, "sst")) == ["c-67890", "e-abcde", "f-12345"]


def test_services_and_policies_follow_the_labels_of_a_pod():
    async def scenario(api):
        await must(api, "POST", SETS, workload())
        await select_primary(api)
        policy = {"podSelector": {"matchLabels": {"role": "primary"}}, "policyTypes": ["Ingress"]}
        path = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies"
        await must(api, "POST", path, {"metadata": {"name": "p"}, "spec": policy}, then_s=5)
        before, view, sent = await uids(api), api.store.view, Balancers()
        [balancer] = view.load_balancers
        ips = {name: view.tasks.get(uid).addresses[0].address for name, uid in before.items()}
        ips = {name: address.partition("/")[0] for name, address in ips.items()}
        with api.store.watching(("tasks",)) as watch:
            sent.update(view, watch.take())
            for new, old in (("db-0", "db-1"), ("db-1", "db-0")):
                assert (await label(api, old, role=None)).code == 200
                assert (await label(api, new, role="primary")).code == 200
                assert await endpoints(api) == [new]
                assert list(await uids(api, f"{PODS}?labelSelector=role%3Dprimary")) == [new]
                sent.update(view, watch.take())
                [port] = sent.find(balancer.id).balancer.ports
                assert list(port.targets) == [before[new]]
                [guard] = sent.policies.selecting(ips.values())
                assert guard.addresses == [ips[new]]

        task = view.tasks.get(before["db-1"])
        [host] = (one for one in api.swarm.hosts.values() if task.id in one.runtime.running())
        host.runtime.kill(task.id, container="c")
        await api.swarm.run_for(20)
        [status] = (await must(api, "GET", f"{PODS}/db-1"))["status"]["containerStatuses"]
        assert (status["restartCount"], await endpoints(api)) == (1, ["db-1"])
        assert await uids(api) == before
        await must(api, "DELETE", f"{PODS}/db-1", then_s=15)
        assert "role" not in (await must(api, "GET", f"{PODS}/db-1"))["metadata"]["labels"]
        assert await endpoints(api) == []

    with_api(scenario, populated=False)


def test_writes_to_a_pod_are_checked():
    async def scenario(api):
        await must(api, "POST", f"{APPS}/deployments", workload("Deployment"), then_s=5)
        name = min(await uids(api))
        url = f"{PODS}/{name}"
        read = await must(api, "GET", url)
        read["metadata"]["annotations"] = {"status": '{"role": "primary"}'}
        read["spec"]["containers"][0]["resources"]["limits"]["cpu"] = "500m"
        del read["metadata"]["labels"]["tier"]
        written = await must(api, "PUT", url, read)
        assert written == await must(api, "GET", url)
        for field in ("labels", "annotations"):
            assert written["metadata"][field] == read["metadata"][field]
        before = api.state()
        stale = {"resourceVersion": read["metadata"]["resourceVersion"]}
        for change, code, message in (
            (label(api, name, stale, a="b"), 409, name),
            (label(api, name, app="other"), 400, "cannot leave its Deployment"),
            (label(api, name, **{"pod-template-hash": None}), 400, "label pod-template-hash"),
            (label(api, name, a="not valid"), 422, "metadata.labels"),
            (label(api, name, {"finalizers": ["a.example/b"]}), 422, "metadata.finalizers"),
            (label(api, name, {"annotations": {"a": "x" * 270_000}}), 422, "262144 bytes"),
            (api("PATCH", url, {"spec": {"hostname": "h"}}, MERGE_PATCH), 422, "its workload"),
        ):
            reply = await change
            assert (reply.code, message in reply.body["message"]) == (code, True), reply.body
        patch = {"metadata": {"labels": {"a": "b"}}}
        dry = await must(api, "PATCH", f"{url}?dryRun=All", patch, MERGE_PATCH)
        assert (dry["metadata"]["labels"]["a"], api.state()) == ("b", before)
        patch |= {"apiVersion": "v1", "kind": "Pod"}
        applied = await api("PATCH", f"{url}?fieldManager=m", patch, "application/apply-patch+yaml")
        assert applied.body["metadata"]["labels"] == dry["metadata"]["labels"]
        assert "ownership is not tracked" in applied.warnings[0]

    with_api(scenario, populated=False)


def test_an_account_labels_pods_but_cannot_join_a_cluster_wide_load_balancer():
    async def scenario(api):
        await must(api, "POST", SETS, workload(replicas=1))
        await must(api, "POST", PODS, {"metadata": {"name": "p"}, "spec": SPEC}, then_s=5)
        spec = LoadBalancerSpec(name="all", selector={"public": "yes"}, ports=[{"port": 80}])
        await api.client.create_load_balancer(spec)
        rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "patch"]}
        operator = SimulatedApi(api.swarm, await account_with(api, rule))
        async with operator.client:
            for name in ("db-0", "p"):
                assert (await label(operator, name, role="primary")).code == 200
                assert (await label(operator, name, public="yes")).code == 403
            assert (await label(operator, "db-0", tier="other")).code == 200
            assert (await label(operator, "db-0", app="other")).code == 400

    with_api(scenario, populated=False)


def test_a_service_follows_the_labels_of_a_stored_pod():
    async def scenario(api):
        await select_primary(api)
        pod = {"metadata": {"name": "p", "labels": {"app": "db"}}, "spec": SPEC}
        await must(api, "POST", PODS, pod)
        assert (await label(api, "p", role="primary")).warnings == []
        await api.swarm.run_for(5)
        running = api.swarm.running_on()
        for role, selected in (("primary", ["p"]), ("replica", []), ("primary", ["p"]), (None, [])):
            await label(api, "p", role=role)
            await api.swarm.run_for(1)
            assert (await endpoints(api), api.swarm.running_on()) == (selected, running)

    with_api(scenario, populated=False)


def test_a_stateful_set_that_is_created_again_adopts_its_orphans():
    async def scenario(api):
        claims = f"{CORE}/persistentvolumeclaims"
        await must(api, "POST", SETS, with_claims("1Gi"), then_s=10)
        defaults = {"limits": [{"type": "Container", "default": {"memory": "64Mi"}}]}
        await must(
            api, "POST", f"{CORE}/limitranges", {"metadata": {"name": "l"}, "spec": defaults}
        )
        await label(api, "db-0", role="primary")
        before = await uids(api), await uids(api, claims), api.swarm.running_on()
        assert len(before[0]) == len(before[1]) == 2

        await must(api, "DELETE", f"{SETS}/db", ORPHAN, then_s=10)
        assert await uids(api, SETS) == {}
        assert "ownerReferences" not in (await must(api, "GET", f"{PODS}/db-0"))["metadata"]
        other = await api("POST", f"{APPS}/deployments", workload("Deployment"))
        assert (other.code, "delete the pods" in other.body["message"]) == (409, True), other.body
        changed = with_claims("2Gi", serviceName="new", podManagementPolicy="Parallel")
        created = await must(api, "POST", SETS, changed, then_s=20)
        assert (await uids(api), await uids(api, claims), api.swarm.running_on()) == before
        metadata = (await must(api, "GET", f"{PODS}/db-0"))["metadata"]
        assert metadata["ownerReferences"][0]["uid"] == created["metadata"]["uid"]
        assert metadata["labels"]["role"] == "primary"
        assert (await must(api, "GET", f"{SETS}/db"))["status"]["readyReplicas"] == 2
        assert {one.spec.when_deleted for one in api.store.view.volumes} == {
            VOLUME_RETENTION_DELETE
        }

        await must(api, "DELETE", f"{SETS}/db", ORPHAN)
        await must(api, "DELETE", f"{PODS}/db-1", then_s=15)
        assert list(await uids(api)) == ["db-0"], "an orphan is not replaced"
        await must(api, "DELETE", f"{PODS}/db-0", then_s=15)
        assert not api.store.view.services
        assert [row.kind for row in api.store.view.kubernetes_objects] == ["LimitRange"]
        await must(api, "POST", SETS, changed, then_s=10)
        assert (len(await uids(api)), await uids(api, claims)) == (2, before[1])
        await must(api, "DELETE", f"{SETS}/db", then_s=20)
        assert await uids(api, claims) == {}, "whenDeleted applies again"

    with_api(scenario, populated=False)


def test_other_workloads_leave_their_direct_dependents():
    async def scenario(api):
        await must(api, "POST", f"{APPS}/deployments", workload("Deployment"), then_s=5)
        await must(api, "DELETE", f"{APPS}/deployments/db", ORPHAN)
        await must(api, "DELETE", f"{PODS}/{min(await uids(api))}", then_s=15)
        assert (len(await uids(api)), await uids(api, f"{APPS}/deployments")) == (2, {})
        [replica_set] = (await must(api, "GET", f"{APPS}/replicasets"))["items"]
        assert "ownerReferences" not in replica_set["metadata"]
        url = f"{APPS}/replicasets/{replica_set['metadata']['name']}"
        assert (await api("DELETE", url, ORPHAN)).code == 400
        await must(api, "DELETE", url, then_s=15)
        assert not api.store.view.services

        job = {"spec": {"template": {"spec": SPEC | {"restartPolicy": "Never"}}}}
        named = job | {"metadata": {"name": "j"}}
        await must(api, "POST", f"{BATCH}/jobs", named, then_s=5)
        await must(api, "DELETE", f"{BATCH}/jobs/j", ORPHAN, then_s=5)
        [(name, uid)] = (await uids(api)).items()
        assert "orphaned pods" in (await api("POST", f"{BATCH}/jobs", named)).body["message"]
        owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid}
        lock = {"metadata": {"name": "lock", "ownerReferences": [owner]}}
        await must(api, "POST", f"{CORE}/configmaps", lock)
        assert "configmap/lock" in (await api("DELETE", f"{PODS}/{name}", ORPHAN)).body["message"]
        await must(api, "DELETE", f"{PODS}/{name}", then_s=5)
        assert not api.store.view.services

        cron_job = {"metadata": {"name": "c"}, "spec": {"schedule": "@daily", "jobTemplate": job}}
        await must(api, "POST", f"{BATCH}/cronjobs", cron_job)
        await api.client.run_cron_job("shop_c")
        await api.swarm.run_for(5)
        before = await uids(api), await uids(api, f"{BATCH}/jobs")
        await must(api, "DELETE", f"{BATCH}/cronjobs/c", ORPHAN, then_s=10)
        assert (await uids(api), await uids(api, f"{BATCH}/jobs")) == before != ({}, {})
        assert not api.store.view.cron_jobs

    with_api(scenario, populated=False)
