"""Each option of a mutating request is honoured, or rejected without changing anything."""

import random

import pytest
from starlette.datastructures import QueryParams

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.apiserver.options import reject_dry_run
from swarmpy.kubernetes.apiserver.request import parse_resource_path
from swarmpy.kubernetes.update.resource import fetch_snapshot, find_entry
from tests.kubernetes.apiserver.simulated import (
    APPS,
    CORE,
    JSON,
    MERGE_PATCH,
    SimulatedApi,
    manifests,
    with_api,
)
from tests.manifest.random_strings import random_strings

pytestmark = pytest.mark.slow

MAPS, MAP = f"{CORE}/configmaps", f"{CORE}/configmaps/old"
DEPLOYMENT, POD = f"{APPS}/deployments/old", f"{CORE}/pods/old-pod"
NEW_MAP = manifests("new")["ConfigMap"]
DATA = {"data": {"a": "changed"}}
ORPHAN = {"propagationPolicy": "Orphan"}
UNSAFE = "ignoreStoreReadErrorWithClusterBreakingPotential"

REJECTED = [
    ("DELETE", f"{MAP}?dryRun=true", None, 400, "invalid dryRun 'true'"),
    ("DELETE", f"{MAP}?dryRun=", None, 400, "invalid dryRun ''"),
    ("DELETE", f"{MAP}?dryRun=All&dryRun=None", None, 400, "invalid dryRun 'None'"),
    ("DELETE", f"{MAP}?dry_run=All", None, 400, "write dryRun"),
    ("DELETE", MAP, {"dryRun": "All"}, 400, "invalid dryRun"),
    ("DELETE", MAP, {"dryRun": ["all"]}, 400, "invalid dryRun 'all'"),
    ("DELETE", MAP, {"dry_run": ["All"]}, 400, "unknown field 'dry_run'"),
    ("DELETE", MAP, b"dryRun: [All]", 400, "not valid JSON"),
    ("DELETE", MAP, ["All"], 400, "invalid DeleteOptions"),
    ("DELETE", MAP, {"kind": "ConfigMap"}, 400, "invalid kind"),
    ("POST", f"{MAPS}?dryRun=server", NEW_MAP, 400, "invalid dryRun 'server'"),
    ("POST", f"{MAPS}?fieldValidation=Ignore", NEW_MAP | {"dryRun": ["All"]}, 400, "?dryRun=All"),
    ("PATCH", f"{MAP}?dryrun=All", DATA, 400, "write dryRun"),
    ("PATCH", "/api/v1/nodes/w1", {"dryRun": ["All"]}, 400, "?dryRun=All"),
    ("PUT", f"{DEPLOYMENT}/scale?dryRun=1", {"spec": {"replicas": 2}}, 400, "invalid dryRun"),
    ("POST", f"{POD}/eviction", {"dryRun": ["All"]}, 400, "unknown field 'dryRun'"),
    ("POST", f"{POD}/eviction", {"metadata": {"name": "other"}}, 400, "invalid metadata.name"),
    ("POST", f"{DEPLOYMENT}/eviction", {}, 404, "no eviction subresource"),
    ("DELETE", CORE, {"orphanDependents": True}, 400, "orphaning is not supported"),
    ("DELETE", f"{CORE}?propagationPolicy=Orphan", None, 400, "orphaning"),
    ("DELETE", f"{APPS}/replicasets?orphanDependents=True", None, 400, "orphaning"),
    ("DELETE", CORE, ORPHAN, 400, "orphaning is not supported"),
    ("DELETE", MAP, {"propagationPolicy": "orphan"}, 400, "invalid propagationPolicy"),
    ("DELETE", MAP, ORPHAN | {"orphanDependents": True}, 400, "cannot both be set"),
    ("DELETE", f"{MAP}?propagationPolicy=Background", ORPHAN, 400, "in the URL but"),
    ("DELETE", f"{MAP}?orphanDependents=maybe", None, 400, "invalid orphanDependents"),
    ("DELETE", MAP, {UNSAFE: True}, 400, "is not supported"),
    ("DELETE", POD, {"gracePeriodSeconds": 1.5}, 400, "invalid gracePeriodSeconds"),
    ("DELETE", POD, {"gracePeriodSeconds": 10**9}, 400, "invalid gracePeriodSeconds"),
    ("DELETE", MAP, {"preconditions": {"uid": "other"}}, 409, "precondition failed"),
    ("DELETE", MAP, {"preconditions": {"resourceVersion": "1"}}, 409, "has been modified"),
    ("DELETE", MAPS, {"preconditions": {"uid": ""}}, 409, "precondition failed"),
    ("DELETE", MAP, {"preconditions": {"name": "old"}}, 400, "unknown field 'name'"),
    ("POST", f"{POD}/eviction", {"deleteOptions": {"preconditions": {"uid": "x"}}}, 409, "uid"),
    ("PUT", MAP, DATA | {"metadata": {"name": "old", "uid": "x"}}, 409, "precondition failed"),
    (
        "PUT",
        f"{CORE}/serviceaccounts/old",
        {"metadata": {"name": "x"}},
        400,
        "name is 'x' in the body",
    ),
    ("PUT", f"{DEPLOYMENT}/scale", {"metadata": {"resourceVersion": "1"}}, 409, "been modified"),
    (
        "PUT",
        f"{DEPLOYMENT}/scale?fieldValidation=Strict",
        {"spec": {"replica": 2}},
        400,
        'unknown field "spec.replica"',
    ),
    ("PUT", f"{DEPLOYMENT}/scale", {"spec": {"replicas": -1}}, 422, "spec.replicas"),
    ("DELETE", f"{MAPS}?fieldSelector=metadata.nmae!=old", None, 400, "field label not supported"),
    ("GET", f"{MAPS}?fieldSelector=metadata.nmae!=old", None, 400, "field label not supported"),
    ("DELETE", f"{MAPS}?labelSelector=,", None, 400, "no requirement"),
    ("DELETE", f"{MAPS}?labelSelector=a=b&labelSelector=", None, 400, "several times"),
    ("DELETE", f"{MAPS}?label_selector=a=b", None, 400, "write labelSelector"),
    ("DELETE", f"{APPS}/deployments?limit=1", None, 400, "more than limit=1"),
    ("DELETE", f"{MAPS}?continue=abc", None, 400, "not supported"),
    ("POST", f"{MAPS}?fieldValidation=strict", NEW_MAP, 400, "invalid fieldValidation"),
    ("POST", f"{MAPS}?fieldValidation=Strict", NEW_MAP | {"dta": {}}, 400, 'field "dta"'),
    ("PATCH", f"{MAP}?fieldValidation=Strict", b'{"data": {}, "data": {}}', 400, "duplicate"),
    ("PATCH", f"{CORE}/secrets/old?fieldValidation=Ignore", {"type": "x"}, 422, "is immutable"),
    ("PATCH", MAP, b'{"data": {"a": "\xff"}}', 400, "not UTF-8"),
]


def test_a_rejected_option_gets_a_status_and_changes_nothing():
    async def scenario(api):
        before = api.state()
        for method, url, body, code, message in REJECTED:
            reply = await api(method, url, body, MERGE_PATCH if method == "PATCH" else JSON)
            assert (reply.code, reply.body["kind"]) == (code, "Status"), (url, body, reply)
            assert message in reply.body["message"], (url, body)
            assert api.state() == before, (url, body)

    with_api(scenario)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("url", "body"),
    [
        (DEPLOYMENT, {"kind": "DeleteOptions", "propagationPolicy": "Background"}),
        (DEPLOYMENT, {"propagationPolicy": "Foreground", "gracePeriodSeconds": 0, "dryRun": None}),
        (f"{DEPLOYMENT}?orphanDependents=False&pretty=true&timeout=30s", {}),
        (MAP, ORPHAN),
        (MAP, b"null"),
    ],
    ids=str,
)
def test_options_that_clients_commonly_send_delete_the_object(url, body):
    async def scenario(api):
        assert (await api("DELETE", url, body)).code == 200
        await api.swarm.run_for(15)
        assert (await api("GET", url)).code == 404

    with_api(scenario)


def test_matching_preconditions_allow_a_delete():
    async def scenario(api):
        metadata = (await api("GET", MAP)).body["metadata"]
        preconditions = {name: metadata[name] for name in ("uid", "resourceVersion")}
        assert (await api("DELETE", MAP, {"preconditions": preconditions})).code == 200
        assert (await api("GET", MAP)).code == 404

    with_api(scenario)


async def names(api, url):
    return [item["metadata"]["name"] for item in (await api("GET", url)).body["items"]]


def test_a_collection_delete_removes_only_what_both_selectors_match():
    async def scenario(api):
        for name in ("a", "b"):
            await api("POST", MAPS, {"metadata": {"name": name, "labels": {"app": "x"}}})
        await api("DELETE", f"{MAPS}?labelSelector=app=x&fieldSelector=metadata.name!=a")
        assert await names(api, MAPS) == ["a", "old"]
        await api("PATCH", "/api/v1/nodes/w1", {"spec": {"unschedulable": True}}, MERGE_PATCH)
        selected = "/api/v1/nodes?fieldSelector=spec.unschedulable"
        assert await names(api, f"{selected}=true") == ["w1"]
        assert await names(api, f"{selected}=false") == ["m1", "w2"]

    with_api(scenario)


def test_a_collection_with_an_object_in_use_is_not_deleted_in_part():
    async def scenario(api):
        user = manifests("user")["Deployment"]
        container = user["spec"]["template"]["spec"]["containers"][0]
        container["envFrom"] = [{"secretRef": {"name": "used"}}]
        await api.apply(manifests("new")["Secret"], manifests("used")["Secret"], user)
        secrets = f"{CORE}/secrets"
        for url in (f"{secrets}/used?dryRun=All", f"{secrets}/used", secrets):
            assert "is used by shop_user" in (await api("DELETE", url)).body["message"]
        assert await names(api, secrets) == ["new", "old", "used"]

    with_api(scenario)


def test_a_dry_run_needs_the_same_permission():
    async def scenario(api):
        [account] = api.store.view.accounts.by("name", "shop_old")
        reader = SimulatedApi(api.swarm, account.id)
        assert (await reader("GET", MAP)).code == 200
        assert (await reader("DELETE", MAP, {"dryRun": ["All"]})).code == 403
        assert (await reader("PATCH", f"{MAP}?dryRun=All", DATA, MERGE_PATCH)).code == 403
        await reader.client.close()

    with_api(scenario)


@pytest.mark.sample(3)
@pytest.mark.parametrize("owned", [True, False], ids=["of a deployment", "bare"])
@pytest.mark.parametrize(("grace_s", "ends_after_s"), [(None, 30), (0, 1), (10, 10), (60, 60)])
def test_a_pod_that_ignores_the_stop_signal_is_killed_after_the_requested_grace_period(
    owned, grace_s, ends_after_s
):
    async def scenario(api):
        manifest = manifests("slow")["Deployment"]
        if owned:
            manifest["spec"]["replicas"] = 2
        else:
            manifest = {**manifest["spec"]["template"], "apiVersion": "v1", "kind": "Pod"}
            manifest["metadata"]["name"] = "slow"
        await api.apply(manifest, container_labels={"fake.stop_s": "1000"})
        await api.swarm.run_for(15)
        selected = f"{CORE}/pods?labelSelector=app=slow"
        pods = await names(api, selected)
        url = f"{CORE}/pods/{pods[0]}"
        resource = parse_resource_path(url)
        task_id = find_entry(await fetch_snapshot(api.client, resource, "get"), resource).native_id

        def is_running():
            return any(task_id in tasks for tasks in api.swarm.running_on().values())

        reply = await api("DELETE", url, {"gracePeriodSeconds": grace_s})
        assert (reply.code, reply.warnings) == (200, [])
        assert set(pods) <= set(await names(api, selected))
        [warning] = (await api("DELETE", url, {"gracePeriodSeconds": 99})).warnings
        assert "it is already stopping" in warning
        await api.swarm.run_for(ends_after_s - 0.9)
        assert is_running()
        await api.swarm.run_for(4)
        assert not is_running()
        await api.swarm.run_for(15)
        assert len(await names(api, selected)) == (2 if owned else 0)

    with_api(scenario)


@pytest.mark.parametrize(("validation", "warnings"), [("Warn", 1), ("Ignore", 0)])
def test_field_validation_can_allow_unknown_fields(validation, warnings):
    async def scenario(api):
        query, unknown = f"?fieldValidation={validation}", {"extra": 1}
        for method, url, body, content_type in (
            ("POST", MAPS, NEW_MAP | unknown, JSON),
            ("PATCH", MAP, DATA | unknown, MERGE_PATCH),
            ("PUT", f"{DEPLOYMENT}/scale", {"spec": {"replicas": 2}} | unknown, JSON),
        ):
            reply = await api(method, url + query, body, content_type)
            assert reply.code in {200, 201}, reply
            assert ["unknown field" in item for item in reply.warnings] == [True] * warnings
        assert (await api("GET", MAP)).body["data"] == DATA["data"]
        assert await names(api, MAPS) == ["new", "old"]

    with_api(scenario)


def test_exec_rejects_a_dry_run():
    reject_dry_run(QueryParams("command=ls"))
    with pytest.raises(InvalidInput, match="dryRun is not supported"):
        reject_dry_run(QueryParams("command=ls&dryRun=All"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(4))
def test_strings_round_trip_through_every_kind_of_write(seed):
    rng = random.Random(seed)

    async def scenario(api):
        url = f"{APPS}/deployments/new"
        for method, target, content_type in (
            ("POST", f"{APPS}/deployments", JSON),
            ("PUT", url, JSON),
            ("PATCH", url, MERGE_PATCH),
            ("PATCH", f"{url}?force=true", "application/apply-patch+yaml"),
        ):
            values = random_strings(rng, 25)
            env = [{"name": f"K{number:02}", "value": item} for number, item in enumerate(values)]
            annotations = {item["name"]: item["value"] for item in env}
            manifest = manifests("new")["Deployment"]
            manifest["metadata"]["annotations"] = annotations
            manifest["spec"]["template"]["spec"]["containers"][0] |= {"env": env, "args": values}
            reply = await api(method, target, manifest, content_type)
            assert reply.code in {200, 201}, reply
            stored = (await api("GET", url)).body
            [container] = stored["spec"]["template"]["spec"]["containers"]
            assert (container["env"], container["args"]) == (env, values), method
            assert annotations.items() <= stored["metadata"]["annotations"].items(), method

    with_api(scenario)
