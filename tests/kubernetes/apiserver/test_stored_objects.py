"""Objects are stored as written, merge as in Kubernetes, and get a truthful status."""

import base64
import json

import pytest
import yaml

from swarmpy.errors import AlreadyExists, InvalidManifest
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.update.delete import remove
from swarmpy.kubernetes.update.resource import fetch_snapshot, find_entry
from swarmpy.kubernetes.update.writer import ConcurrentWrite
from swarmpy.pb.control_pb2 import APPLY_MODE_CREATE
from tests.e2e.paths import TUTORIAL
from tests.kubernetes.apiserver.simulated import APPS, CORE, MERGE_PATCH, manifests, with_api

pytestmark = pytest.mark.slow

APPLY = "application/apply-patch+yaml"
STRATEGIC = "application/strategic-merge-patch+json"
OLD, NEW = f"{APPS}/deployments/old", f"{APPS}/deployments/new"
WIDGETS = "/apis/old.example/v1/namespaces/shop/widgets"


def url_of(obj):
    kind = next(kind for kind in KINDS if kind.name == obj["kind"])
    root = f"/{'apis' if kind.group else 'api'}/{obj['apiVersion']}"
    return (
        f"{root}{'/namespaces/shop' * kind.has_namespace}/{kind.plural}/{obj['metadata']['name']}"
    )


def conditions(obj):
    return {one["type"]: (one["status"], one.get("reason")) for one in obj["status"]["conditions"]}


def container_of(workload):
    return workload["spec"]["template"]["spec"]["containers"][0]


def test_a_second_apply_changes_nothing():
    async def scenario(api):
        objects = manifests("old").values()
        before = api.state()
        applied = await api.apply_text(yaml.safe_dump_all(objects))
        assert {outcome for _, outcome in applied.outcomes} == {"unchanged"}
        for obj in objects:
            served = (await api("GET", url_of(obj))).body
            assert (await api("PUT", url_of(obj), served)).code == 200
        assert api.state() == before
        for _ in range(2):  # the first one records its manager
            before = api.state()
            for obj in objects:
                assert (await api("PATCH", f"{url_of(obj)}?fieldManager=a", obj, APPLY)).code == 200
            await api.swarm.run_for(5)
        assert api.state() == before

    with_api(scenario)


def test_an_exported_object_can_be_applied_without_a_new_generation():
    async def scenario(api):
        await api.swarm.run_for(60)  # let the autoscaler settle
        urls = [*map(url_of, manifests("old").values())]
        exported, tasks = [(await api("GET", url)).body for url in urls], api.swarm.running_on()
        await api.apply_text(yaml.safe_dump_all(exported))
        await api.swarm.run_for(15)
        for url, before in zip(urls, exported, strict=True):
            after = (await api("GET", url)).body
            assert after["metadata"]["generation"] == before["metadata"]["generation"], url
        assert api.swarm.running_on() == tasks

    with_api(scenario)


@pytest.mark.parametrize("name", ["cronjob", "deployment-blue", "secrets", "service"])
def test_old_versions_with_slash_comments_apply_twice(name):
    async def scenario(api):
        text = (TUTORIAL / f"tutorial-{name}.yaml").read_text().replace("<PROJECT_ID>", "a")
        for expected in ("created", "unchanged"):
            assert [outcome for _, outcome in (await api.apply_text(text)).outcomes] == [expected]

    with_api(scenario, populated=False)


def test_apply_removes_its_own_fields_and_keeps_those_of_others():
    async def scenario(api):
        manifest = manifests("new")["Deployment"]
        container_of(manifest)["env"] = [{"name": "MINE", "value": "1.10"}]
        await api.apply_text(json.dumps(manifest))
        added = {"containers": [{"name": "main", "env": [{"name": "THEIRS", "value": "b"}]}]}
        await api("PATCH", NEW, {"spec": {"replicas": 2, "template": {"spec": added}}}, STRATEGIC)
        container_of(manifest)["env"] = []
        await api.apply_text(json.dumps(manifest))
        merged = (await api("GET", NEW)).body
        assert container_of(merged)["env"] == [{"name": "THEIRS", "value": "b"}]
        assert merged["spec"]["replicas"] == 2

    with_api(scenario, populated=False)


def test_a_refused_manifest_is_located_and_changes_nothing():
    async def scenario(api):
        before, valid = api.state(), json.dumps(manifests("new")["ConfigMap"]) + "\n---\n"
        retyped = "apiVersion: v1\nkind: Secret\nmetadata: {name: old}\ntype: other\n"
        widget = "apiVersion: old.example/v1\nkind: Widget\nmetadata: {name: a}\nspec:\n  "
        for text, message in (
            (retyped, r"app.yaml:6:7 type: .* immutable"),
            (widget + "size: 0\n", r"app.yaml:7:9 spec.size: .* greater than or equal to 1"),
            (widget + "sise: 1\n", r"app.yaml:7:3 spec: unknown key 'sise', did you mean 'size'"),
        ):
            with pytest.raises(InvalidManifest, match=message):
                await api.apply_text(valid + text, lenient=False)
        with pytest.raises(AlreadyExists):
            await api.apply_text(valid + retyped, APPLY_MODE_CREATE)
        assert api.state() == before

    with_api(scenario)


def test_server_side_apply_reports_conflicts_unless_forced():
    async def scenario(api):
        manifest = manifests("new")["ConfigMap"]
        url, changed = url_of(manifest), manifest | {"data": {"a": "other"}}
        assert (await api("PATCH", f"{url}?fieldManager=a", manifest, APPLY)).code == 201
        refused = await api("PATCH", f"{url}?fieldManager=b", changed, APPLY)
        assert (refused.code, refused.body["details"]["causes"][0]["field"]) == (409, ".data.a")
        as_yaml = yaml.safe_dump(changed).encode()
        forced = await api("PATCH", f"{url}?fieldManager=b&force=true", as_yaml, APPLY)
        assert forced.body["data"] == {"a": "other"}

    with_api(scenario, populated=False)


def test_old_api_versions_are_converted_both_ways():
    async def scenario(api):
        autoscaler = "/apis/autoscaling/{}/namespaces/shop/horizontalpodautoscalers/old"
        target = {"spec": {"targetCPUUtilizationPercentage": 40}}
        reply = await api("PATCH", autoscaler.format("v1"), target, MERGE_PATCH)
        assert reply.body["spec"].items() >= target["spec"].items()
        [metric] = (await api("GET", autoscaler.format("v2"))).body["spec"]["metrics"]
        assert metric["resource"]["target"]["averageUtilization"] == 40
        await api.swarm.run_for(15)
        url, before = "/apis/extensions/v1beta1/namespaces/shop/ingresses/old", api.state()
        ingress = (await api("GET", url)).body
        [path] = ingress["spec"]["rules"][0]["http"]["paths"]
        assert path["backend"] == {"serviceName": "old-svc", "servicePort": 80}
        assert ((await api("PUT", url, ingress)).code, api.state()) == (200, before)

    with_api(scenario)


def test_the_reply_to_an_update_has_the_earlier_revision():
    async def scenario(api):
        change = {"spec": {"template": {"metadata": {"annotations": {"a": "b"}}}}}
        replies = [await api("PATCH", OLD, change, MERGE_PATCH), await api("GET", OLD)]
        annotations = (reply.body["metadata"]["annotations"] for reply in replies)
        assert [one["deployment.kubernetes.io/revision"] for one in annotations] == ["1", "2"]

    with_api(scenario)


def test_ready_workloads_have_the_status_that_clients_wait_for():
    async def scenario(api):
        found = {
            kind: (await api("GET", url_of(obj))).body for kind, obj in manifests("old").items()
        }
        for kind in ("Deployment", "DaemonSet", "StatefulSet", "PodDisruptionBudget"):
            assert (
                found[kind]["status"]["observedGeneration"] == found[kind]["metadata"]["generation"]
            )
        assert conditions(found["Deployment"]) == {
            "Available": ("True", "MinimumReplicasAvailable"),
            "Progressing": ("True", "NewReplicaSetAvailable"),
        }
        stateful, daemon = found["StatefulSet"]["status"], found["DaemonSet"]["status"]
        assert stateful["currentRevision"] == stateful["updateRevision"]
        assert stateful["currentReplicas"] == stateful["readyReplicas"] == 1
        assert daemon["desiredNumberScheduled"] == daemon["numberAvailable"] == 2  # the workers
        assert conditions(found["CustomResourceDefinition"])["Established"][0] == "True"
        assert found["ResourceQuota"]["status"]["used"] == {"secrets": "1"}
        [(key, value)] = found["Job"]["spec"]["selector"]["matchLabels"].items()
        [pod] = (await api("GET", f"{CORE}/pods?labelSelector={key}={value}")).body["items"]
        assert pod["metadata"]["ownerReferences"][0]["uid"] == found["Job"]["metadata"]["uid"]

    with_api(scenario)


def test_a_waiting_template_is_not_reported_as_rolled_out():
    async def scenario(api):
        main = {"name": "main", "envFrom": [{"secretRef": {"name": "later"}}]}
        await api("PATCH", OLD, {"spec": {"template": {"spec": {"containers": [main]}}}}, STRATEGIC)
        await api.swarm.run_for(15)
        waiting = (await api("GET", OLD)).body
        assert waiting["status"]["updatedReplicas"] == 0
        assert 'secret "later" not found' in waiting["status"]["conditions"][-1]["message"]
        await api("POST", f"{CORE}/secrets", manifests("later")["Secret"])
        await api.swarm.run_for(30)
        assert (
            conditions((await api("GET", OLD)).body)["Progressing"][1] == "NewReplicaSetAvailable"
        )

    with_api(scenario)


def test_replica_sets_keep_each_template_as_written():
    async def scenario(api):
        first = (await api("GET", OLD)).body
        await api("PATCH", f"{OLD}/scale", {"spec": {"replicas": 2}}, MERGE_PATCH)
        main = {"name": "main", "image": "demo:2"}
        await api("PATCH", OLD, {"spec": {"template": {"spec": {"containers": [main]}}}}, STRATEGIC)
        sets = (await api("GET", f"{APPS}/replicasets?labelSelector=app=old")).body["items"]
        number = "deployment.kubernetes.io/revision"
        by_number = {one["metadata"]["annotations"][number]: one for one in sets}
        assert sorted(by_number) == ["1", "2"]
        assert by_number["1"]["spec"]["template"]["spec"] == first["spec"]["template"]["spec"]
        assert by_number["1"]["metadata"]["ownerReferences"][0]["uid"] == first["metadata"]["uid"]
        await api.client.rollback("shop_old", revision=1)
        assert (await api("GET", OLD)).body["spec"]["template"] == first["spec"]["template"]

    with_api(scenario)


def test_a_watch_reports_each_status_change_with_a_newer_version():
    async def scenario(api):
        await api("PATCH", f"{OLD}/scale", {"spec": {"replicas": 3}}, MERGE_PATCH)
        url = f"{APPS}/deployments?fieldSelector=metadata.name=old&timeoutSeconds=60"
        seen = [event["object"] for event in await api.watch(url)]
        versions = [int(obj["metadata"]["resourceVersion"]) for obj in seen]
        assert len(versions) > 1
        assert versions == sorted(set(versions))
        assert seen[-1]["status"]["readyReplicas"] == 3
        assert (
            await api("PUT", OLD, seen[-1] | {"spec": seen[-1]["spec"] | {"replicas": 2}})
        ).code == 200
        assert (await api("PUT", OLD, seen[-1])).code == 409

    with_api(scenario)


def test_a_delete_precondition_is_checked_in_the_write():
    async def scenario(api):
        url = f"{CORE}/configmaps/old"
        resource = parse_resource_path(url)
        cache = await fetch_snapshot(api.client, resource, "get")
        await api("PATCH", url, {"data": {"a": "newer"}}, MERGE_PATCH)
        stale = find_entry(cache, resource).object
        with pytest.raises(ConcurrentWrite):
            await remove(api.client, cache, resource.kind, stale, if_unchanged=True)
        assert (await api("GET", url)).code == 200

    with_api(scenario)


def test_a_deleted_workload_is_gone_at_once_and_can_be_created_again():
    async def scenario(api):
        await api("DELETE", url_of(manifests("old")["HorizontalPodAutoscaler"]))
        for kind in ("Deployment", "Job", "CronJob", "Pod"):
            manifest = manifests("old")[kind]
            url = url_of(manifest)
            uid = (await api("GET", url)).body["metadata"]["uid"]
            await api("DELETE", url)
            left = await api("GET", url)
            assert left.code == 404 or (kind, left.body["metadata"]["uid"]) == ("Pod", uid)
            assert (await api("POST", url.rpartition("/")[0], manifest)).code == 201
        await api.swarm.run_for(30)
        assert (await api("GET", OLD)).body["status"]["readyReplicas"] == 1
        assert (await api("GET", f"{CORE}/pods/old-pod")).body["status"]["phase"] == "Running"

    with_api(scenario)


def test_only_secrets_of_the_kubernetes_api_can_be_read():
    async def scenario(api):
        patched = await api("PATCH", f"{CORE}/secrets/old", {"stringData": {"c": "d"}}, STRATEGIC)
        assert {k: base64.b64decode(v) for k, v in patched.body["data"].items()} == {
            "a": b"b",
            "c": b"d",
        }
        await api.apply(manifests("native")["Secret"])
        url = f"{CORE}/secrets/native"
        reply = await api("GET", url)
        assert "data" not in reply.body
        assert ["is write-only" in text for text in reply.warnings] == [True]
        refused = await api("PATCH", url, {"metadata": {"labels": {"a": "b"}}}, MERGE_PATCH)
        assert (refused.code, "is write-only" in refused.body["message"]) == (400, True)
        assert (await api("PUT", url, manifests("native")["Secret"])).body["data"] == {"a": "Yg=="}

    with_api(scenario)


def test_an_implicitly_created_namespace_gives_one_warning():
    async def scenario(api):
        replies = [
            await api("POST", f"{CORE}/configmaps", manifests(name)["ConfigMap"]) for name in "ab"
        ]
        assert [len(reply.warnings) for reply in replies] == [1, 0]
        assert "did not exist" in replies[0].warnings[0]

    with_api(scenario, populated=False)


def test_admission_policies_are_refused():
    async def scenario(api):
        for kind in (kind for kind in KINDS if kind.refusal):
            url = f"/apis/{kind.api_version}/{kind.plural}"
            reply = await api("POST", url, {"metadata": {"name": "a"}})
            assert (reply.code, "not supported" in reply.body["message"]) == (400, True)
            assert (await api("GET", url)).body["items"] == []

    with_api(scenario, populated=False)


def test_custom_resources_are_defaulted_validated_and_have_a_status():
    async def scenario(api):
        resources = (await api("GET", "/apis/old.example/v1")).body["resources"]
        assert [one["name"] for one in resources] == ["widgets", "widgets/status"]
        widget, url = {"metadata": {"name": "a"}, "spec": {}, "status": {"x": 1}}, f"{WIDGETS}/a"
        created = (await api("POST", WIDGETS, widget)).body
        assert (created["spec"], "status" in created) == ({"size": 3}, False)
        assert (await api("PATCH", url, {"spec": {"size": 0}}, MERGE_PATCH)).code == 422
        both = {"spec": {"size": 9}, "status": {"x": 2}}
        updated = (await api("PATCH", f"{url}/status", both, MERGE_PATCH)).body
        assert (updated["spec"], updated["status"]) == ({"size": 3}, {"x": 2})
        await api("PATCH", url, {"metadata": {"finalizers": ["a.io/b"]}}, MERGE_PATCH)
        await api("DELETE", url)
        assert "deletionTimestamp" in (await api("GET", url)).body["metadata"]
        assert (
            await api("PATCH", url, {"metadata": {"finalizers": None}}, MERGE_PATCH)
        ).code == 200
        assert (await api("GET", WIDGETS)).body["items"] == []

    with_api(scenario)


def test_every_column_can_show_a_stored_object():
    async def scenario(api):
        for manifest in manifests("old").values():
            resource = parse_resource_path(url_of(manifest))
            swarm = ClusterView(await fetch_snapshot(api.client, resource, "get"))
            rows = [
                [column.cell(obj, 0) for column in resource.kind.columns]
                for obj in resource.kind.objects(swarm)
            ]
            is_named = resource.kind.columns[0].header == "NAME"
            assert manifest["metadata"]["name"] in [row[0] for row in rows] if is_named else rows

    with_api(scenario)


def test_a_workload_and_the_objects_that_it_uses_may_have_long_names():
    name, config = "w" * 63, "c" * 253
    labels = {"app": "long"}
    pod = {
        "serviceAccountName": config,
        "containers": [
            {
                "name": "main",
                "image": "demo:1",
                "envFrom": [{"configMapRef": {"name": config}}],
                "volumeMounts": [{"name": one, "mountPath": f"/{one}"} for one in ("a", "b")],
            }
        ],
        "volumes": [
            {"name": "a", "secret": {"secretName": config}},
            {
                "name": "b",
                "downwardAPI": {
                    "items": [{"path": "n", "fieldRef": {"fieldPath": "metadata.name"}}]
                },
            },
        ],
    }
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }

    async def scenario(api):
        for path, body in (
            (f"{CORE}/configmaps", {"metadata": {"name": config}, "data": {"A": "1"}}),
            (f"{CORE}/secrets", {"metadata": {"name": config}, "stringData": {"a": "1"}}),
            (f"{CORE}/serviceaccounts", {"metadata": {"name": config}}),
            (
                f"{CORE}/services",
                {"metadata": {"name": name}, "spec": {"selector": labels, "ports": [{"port": 80}]}},
            ),
            (f"{APPS}/deployments", {"metadata": {"name": name}, "spec": spec}),
        ):
            reply = await api("POST", path, body)
            assert reply.code == 201, reply
        await api.swarm.run_for(15)
        (running,) = (await api("GET", f"{CORE}/pods")).body["items"]
        assert (running["status"]["phase"], len(running["metadata"]["name"])) == ("Running", 63)
        assert (await api("GET", f"{CORE}/endpoints/{name}")).body["subsets"][0]["addresses"]

    with_api(scenario, populated=False)
