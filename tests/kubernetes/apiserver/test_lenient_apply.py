"""`swarmpy apply` accepts what the first release did, and the Kubernetes API refuses it."""

import copy
import json

import pytest

from swarmpy.core.auth.service_accounts import file_keys
from swarmpy.core.model.task import is_running, should_run
from swarmpy.errors import InvalidManifest
from swarmpy.rpc import call_warnings
from tests.kubernetes.apiserver.simulated import APPS, CORE, MERGE_PATCH, manifests, with_api

pytestmark = pytest.mark.slow

RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop"
COMMAND = {"containers": [{"name": "main", "image": "demo:1", "command": ["changed"]}]}
OTHER = {"app": "other"}
CHANGES = {
    "Job": ("/apis/batch/v1/namespaces/shop/jobs", {"spec": {"template": {"spec": COMMAND}}}),
    "Pod": (f"{CORE}/pods", {"spec": COMMAND}),
    "Deployment": (
        f"{APPS}/deployments",
        {"spec": {"selector": {"matchLabels": OTHER}, "template": {"metadata": {"labels": OTHER}}}},
    ),
    "StatefulSet": (f"{APPS}/statefulsets", {"spec": {"podManagementPolicy": "Parallel"}}),
    "Secret": (f"{CORE}/secrets", {"type": "other"}),
    "PersistentVolumeClaim": (
        f"{CORE}/persistentvolumeclaims",
        {"spec": {"resources": {"requests": {"storage": "1Mi"}}}},
    ),
    "RoleBinding": (f"{RBAC}/rolebindings", {"roleRef": {"kind": "ClusterRole", "name": "view"}}),
}


def merged(base, patch):
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    return base | {key: merged(base.get(key, {}), value) for key, value in patch.items()}


def running(api, service):
    tasks = api.store.view.tasks
    return [
        one for one in tasks if one.service_name == service and is_running(one) and should_run(one)
    ]


def with_account(name):
    account = {"spec": {"template": {"spec": {"serviceAccountName": "later"}}}}
    return merged(manifests(name)["Deployment"], account)


def test_apply_changes_immutable_fields_with_a_warning_and_the_api_refuses():
    async def scenario(api):
        for kind, (collection, patch) in CHANGES.items():
            manifest = manifests("old")[kind]
            url = f"{collection}/{manifest['metadata']['name']}"
            assert (await api("PATCH", url, patch, MERGE_PATCH)).code == 422, kind
            text = json.dumps(merged(manifest, patch))
            applied = await api.apply_text(text)
            assert [outcome for _, outcome in applied.outcomes] == ["configured"], kind
            assert any("immutable" in warning for warning in applied.warnings), kind
            again = await api.apply_text(text)
            assert ([outcome for _, outcome in again.outcomes], again.warnings) == (
                ["unchanged"],
                [],
            )
        await api.swarm.run_for(60)
        for service in ("shop_old-job", "shop_old-pod"):
            [task] = running(api, service)
            assert "changed" in str(task.spec.containers[0])
        assert {task.spec.labels["app"] for task in running(api, "shop_old")} == {"other"}
        assert api.store.view.services.resolve("shop_old-sts").spec.stateful.parallel
        assert api.store.view.role_bindings.resolve("shop_old").spec.role == "view"

    with_api(scenario)


def test_apply_still_refuses_immutable_changes_to_newer_kinds():
    async def scenario(api):
        storage = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass"}
        storage |= {"metadata": {"name": "fast"}, "provisioner": "a"}
        await api.apply_text(json.dumps(storage))
        with pytest.raises(InvalidManifest, match="immutable"):
            await api.apply_text(json.dumps(storage | {"provisioner": "b"}))

    with_api(scenario, populated=False)


def test_a_missing_account_blocks_only_workloads_from_the_kubernetes_api():
    async def scenario(api):
        applied = await api.apply_text(json.dumps(with_account("cli")))
        warnings = list(applied.warnings)
        with call_warnings.handled_by(warnings.append):
            await api.apply(with_account("sdk"))
        assert sum('serviceaccount "later" not found' in text for text in warnings) == 2
        assert (await api("POST", f"{APPS}/deployments", with_account("kubectl"))).code == 201
        await api.swarm.run_for(30)
        before = [*running(api, "shop_cli"), *running(api, "shop_sdk")]
        assert [file_keys(task.spec, None) for task in before] == [set(), set()]
        assert not running(api, "shop_kubectl")

        await api.apply_text(json.dumps(manifests("later")["ServiceAccount"]))
        await api("PATCH", f"{APPS}/deployments/cli", {"metadata": {"labels": OTHER}}, MERGE_PATCH)
        await api.swarm.run_for(30)
        after = [*running(api, "shop_cli"), *running(api, "shop_sdk")]
        assert [task.id for task in after] == [task.id for task in before]
        assert running(api, "shop_kubectl")

        restart = {"spec": {"template": {"metadata": {"annotations": {"restartedAt": "now"}}}}}
        await api("PATCH", f"{APPS}/deployments/cli", restart, MERGE_PATCH)
        await api.apply(with_account("sdk"))
        await api.swarm.run_for(60)
        for name in ("cli", "sdk"):
            [task] = running(api, f"shop_{name}")
            assert "token" in file_keys(task.spec, None), name

    with_api(scenario, populated=False)
