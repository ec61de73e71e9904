"""No dry run changes the store. The routes are discovered, so a new one is covered or fails."""

import pytest
from google.protobuf.message_factory import GetMessageClass

from swarmpy.kubernetes.apiserver import discovery
from swarmpy.kubernetes.apiserver.reviews import REVIEWS
from swarmpy.kubernetes.apiserver.updating import NEEDS_VERSION
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.pb import control_pb2, dispatcher_pb2, join_pb2, local_pb2
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_PAUSE
from tests.kubernetes.apiserver.simulated import (
    JSON,
    MERGE_PATCH,
    PROTOBUF,
    field,
    manifests,
    protobuf,
    with_api,
)
from tests.support import builders

pytestmark = pytest.mark.slow

METHODS = {
    "create": "POST",
    "update": "PUT",
    "patch": "PATCH",
    "delete": "DELETE",
    "deletecollection": "DELETE",
}
STREAMING = {"pods/attach", "pods/exec", "pods/portforward"}
"""WebSocket routes. They reject dry runs, which test_options.py checks."""
PROXIES = {"pods/proxy", "services/proxy"}
"""They write no object, and their query belongs to the pod."""
LABELS = {"metadata": {"labels": {"changed": "yes"}}}
REFUSED = {
    ("namespaces", "deletecollection"), ("clusterroles", "deletecollection"),
    ("persistentvolumes", "deletecollection"),
    ("nodes", "create"), ("nodes", "delete"), ("nodes", "deletecollection"),
}  # fmt: skip
"""Routes that fail for these objects with or without a dry run."""
REFUSED_KINDS = {kind.plural for kind in KINDS if kind.refusal}
"""Nothing of these kinds can be written, which test_stored_objects.py checks."""


def mutating_routes():
    """Yield (root path, resource, verb) for every mutating route that discovery advertises."""
    for version in dict.fromkeys(kind.api_version for kind in KINDS):
        root = f"/apis/{version}" if "/" in version else f"/api/{version}"
        for resource in discovery.discovery_document(root)["resources"]:
            name = resource["name"]
            is_current = any(
                kind.plural == name.partition("/")[0] and kind.api_version == version
                for kind in KINDS
            )
            if is_current and name not in {*STREAMING, *PROXIES, *REFUSED_KINDS}:
                for verb in resource["verbs"]:
                    if verb not in {"get", "list", "watch"}:
                        yield root, name, verb


ROUTES = list(mutating_routes())


def dry_runs(subresource, verb, body, content_type):
    """Yield (query, body, content type) for every way in which a client can request a dry run."""
    options, encoded = {"dryRun": ["All"]}, field(5, b"All")
    yield "dryRun=All", body, content_type
    if subresource == "eviction":
        yield "", {**body, "deleteOptions": options}, JSON
        yield "", protobuf("Eviction", field(2, encoded), b"policy/v1"), PROTOBUF
    if METHODS[verb] == "DELETE":
        yield "", options, JSON
        yield "", protobuf("DeleteOptions", encoded), PROTOBUF
        yield "dryRun=All", {"propagationPolicy": "Background", "dryRun": []}, JSON


async def requests_for(api, root, resource, verb):  # noqa: C901, PLR0911, PLR0912  one for each verb
    """Return (URL, body, content type) of requests that change something; the first is typical."""
    plural, _, subresource = resource.partition("/")
    kind = next(item for item in KINDS if item.plural == plural)
    collection = f"{root}{'/namespaces/shop' if kind.has_namespace else ''}/{plural}"
    manifest = manifests("old").get(kind.name)
    if manifest is None:
        name = (await api("GET", collection)).body["items"][0]["metadata"]["name"]
    else:
        name = manifest["metadata"]["name"]
    url = f"{collection}/{name}/{subresource}".rstrip("/")
    if subresource == "token":
        return [(url, {"kind": "TokenRequest", "spec": {}}, JSON)]
    if manifest is None:
        manifest = (await api("GET", url)).body
    change = {"spec": {"replicas": 2}} if subresource == "scale" else LABELS
    if subresource == "status":
        change = {"status": {"loadBalancer": {"ingress": [{"ip": "10.1.1.1"}]}}}
        if kind.name == "CustomResourceDefinition":
            change = {"status": {"storedVersions": ["v0", "v1"]}}
    if kind.name in {"HorizontalPodAutoscaler", "PodDisruptionBudget"}:
        key = "maxReplicas" if "maxReplicas" in manifest["spec"] else "maxUnavailable"
        change = {"spec": {**manifest["spec"], key: 5}}
    changed = change if subresource else manifest | change
    changed = changed | {"metadata": {**changed.get("metadata", {}), "name": name}}
    match subresource, verb:
        case "", "create":
            new = manifests("new").get(kind.name, manifest)
            if kind.name == "HorizontalPodAutoscaler":
                new["spec"]["scaleTargetRef"]["name"] = "target"
            return [(collection, new, JSON)]
        case "eviction", "create":
            return [(url, {"kind": "Eviction", "metadata": {"name": name}}, JSON)]
        case "" | "scale" | "status", "update":
            if kind.name in NEEDS_VERSION:
                current = (await api("GET", url)).body["metadata"]
                changed["metadata"]["resourceVersion"] = current["resourceVersion"]
            return [(url, changed, JSON)]
        case "" | "scale" | "status", "patch":
            [(key, value)] = change.items()
            operation = {"op": "add", "path": f"/{key}", "value": changed[key] | value}
            return [
                (url, change, MERGE_PATCH),
                (url, change, "application/strategic-merge-patch+json"),
                (url, [operation], "application/json-patch+json"),
                (url, changed, "application/apply-patch+yaml"),
            ]
        case "", "delete":
            return [(url, None, JSON)]
        case "", "deletecollection":
            return [(collection, None, JSON)]
    pytest.fail(f"add a request for {verb} {resource} to this test")


@pytest.mark.parametrize(
    ("root", "resource", "verb"), ROUTES, ids=[f"{resource} {verb}" for _, resource, verb in ROUTES]
)
@pytest.mark.sample(12)
def test_a_rest_dry_run_changes_nothing(root, resource, verb):
    async def scenario(api):
        requests = await requests_for(api, root, resource, verb)
        before, replies = api.state(), []
        for url, *payload in requests:
            for query, *dry in dry_runs(resource.partition("/")[2], verb, *payload):
                replies.append(await api(METHODS[verb], f"{url}?{query}", *dry))
                assert api.state() == before, (query, dry)
        await api.swarm.run_for(2)
        assert api.state() == before

        # Without the option the same request has the same status, and it does change the store.
        real = await api(METHODS[verb], *requests[0])
        same_request = replies[: len(replies) // len(requests)]
        assert {item.code for item in same_request} == {real.code}, (real, same_request)
        is_refused = (resource, verb) in REFUSED
        assert (real.code >= 400) == is_refused, real
        assert (api.state() == before) == is_refused

    with_api(scenario)


def test_every_mutating_handler_is_walked():
    walked = {(METHODS[verb], resource.partition("/")[2]) for _, resource, verb in ROUTES}

    async def scenario(api):
        assert {route for route in api.api.handlers if route[0] != "GET"} == walked
        before = api.state()
        for review in REVIEWS:
            scope = "/namespaces/shop" if review.has_namespace else ""
            url = f"/apis/{review.version}{scope}/{review.plural}"
            spec = {"token": "a", "user": "a", "resourceAttributes": {"namespace": "shop"}}
            assert (await api("POST", url, {"spec": spec})).code == 201
        assert api.state() == before

    with_api(scenario)


# --- gRPC

STACK = StackSpec(name="other", services=[builders.service_spec("other_web")])
RPC_REQUESTS = {
    "ApplyObjects": {"stacks": [STACK]},
    "CreateAccountToken": {
        "namespace": "shop",
        "account": manifests("old")["ServiceAccount"]["metadata"]["name"],
    },
    "CreateService": {"spec": builders.service_spec("other")},
    "DeleteObjects": {"objects": [control_pb2.ObjectName(kind="stack", name="shop")]},
    "DeployStack": {"spec": STACK},
    "Rebalance": {},
    "UpdateService": {"service": "shop_target", "spec": builders.service_spec("shop_target")},
    "UpdateTask": {"task": "shop_target.1", "metadata": {"labels": {"set": {"role": "primary"}}}},
    "WriteKubernetesObjects": {
        "writes": [{"kind": "ConfigMap", "namespace": "shop", "name": "old", "delete": True}]
    },
}
TESTED_ELSEWHERE = {
    "PruneNodes",  # changes engines, not the store: simulation/test_storage.py
    "RestoreStack",  # needs backups: simulation/stack_restore/test_restore.py
}
RPCS = [
    method
    for module in (control_pb2, dispatcher_pb2, join_pb2, local_pb2)
    for service in module.DESCRIPTOR.services_by_name.values()
    for method in service.methods
    if "dry_run" in method.input_type.fields_by_name and method.name not in TESTED_ELSEWHERE
]


@pytest.mark.parametrize("method", RPCS, ids=lambda method: method.name)
def test_a_grpc_dry_run_changes_nothing(method):
    async def scenario(api):
        await _unbalance(api)
        call = getattr(api.swarm.client(), method.name)
        request = GetMessageClass(method.input_type)(**RPC_REQUESTS[method.name], dry_run=True)
        before = api.state()
        await call(request, timeout=15)
        await api.swarm.run_for(2)
        assert api.state() == before
        request.dry_run = False
        await call(request, timeout=15)
        assert api.state() != before

    with_api(scenario)


async def _unbalance(api):
    """Put all tasks of a service on one node, so that Rebalance has something to move."""
    await api.client.update_node("w1", availability=AVAILABILITY_PAUSE)
    await api.client.scale("shop_target", 6)
    await api.swarm.run_for(15)
    await api.client.update_node("w1", availability=AVAILABILITY_ACTIVE)
    await api.swarm.run_for(15)
