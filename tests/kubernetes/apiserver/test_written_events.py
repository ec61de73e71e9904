"""The Events that clients write are bounded, and need only the permissions of Kubernetes."""

from collections import Counter

import yaml

from swarmpy.core.model.kubernetes.kubernetes_events import (
    AGE_MAX_S,
    COUNT_MAX,
    EVENT_BYTES_MAX,
    TOTAL_BYTES_MAX,
    excess_events,
)
from swarmpy.core.model.kubernetes.kubernetes_object import encode_object
from swarmpy.pb.control_pb2 import KubernetesWrite
from swarmpy.pb.objects_pb2 import KubernetesObject
from tests.kubernetes.apiserver.simulated import (
    CORE,
    MERGE_PATCH,
    SimulatedApi,
    account_with,
    manifests,
    with_api,
)

EVENTS = f"{CORE}/events"


def event(name, namespace="shop", message=""):
    metadata = {"name": name, "namespace": namespace}
    header = {"apiVersion": "v1", "kind": "Event", "metadata": metadata}
    return header | {"involvedObject": {"namespace": namespace}, "message": message}


def rows(namespace, count, size=1):
    return [
        KubernetesObject(namespace=namespace, name=str(number), json=b"x" * size)
        for number in range(count)
    ]


def test_the_namespace_that_uses_the_most_loses_its_oldest_events():
    quiet, noisy = rows("quiet", 10), rows("noisy", COUNT_MAX)
    assert excess_events([*quiet, *noisy]) == noisy[:10]
    many, large = rows("many", 1000), rows("large", 300, EVENT_BYTES_MAX)
    assert excess_events([*many, *large]) == large[: 301 - TOTAL_BYTES_MAX // EVENT_BYTES_MAX]
    dropped = excess_events([*rows("a", COUNT_MAX), *rows("b", COUNT_MAX)])
    assert Counter(row.namespace for row in dropped) == dict.fromkeys("ab", COUNT_MAX // 2)


def test_a_flood_displaces_only_its_own_events():
    async def scenario(api):
        await api.apply_text(yaml.safe_dump(manifests("web")["Deployment"]))
        await api("POST", "/api/v1/namespaces", {"metadata": {"name": "noisy"}})
        await api.swarm.run_for(10)
        await api("POST", EVENTS, event("quiet"))
        before = (await api("GET", EVENTS)).body["items"]
        for start in range(0, 300, 50):
            flood = (event(f"e{n}", "noisy", "x" * 16_000) for n in range(start, start + 50))
            await api.client.write_kubernetes_objects(
                KubernetesWrite(kind="Event", **obj["metadata"], json=encode_object(obj))
                for obj in flood
            )
        stored = api.store.view.kubernetes_objects.by("kind", "/Event")
        assert sum(len(row.json) for row in stored) <= TOTAL_BYTES_MAX
        assert {row.name for row in stored} & {"e0", "e299"} == {"e299"}
        assert (await api("GET", EVENTS)).body["items"] == before
        assert (await api("POST", EVENTS, event("quiet"))).code == 409
        assert (await api("POST", EVENTS, event("big", message="x" * EVENT_BYTES_MAX))).code == 400
        assert (await api("DELETE", EVENTS)).code == 200
        assert len((await api("GET", EVENTS)).body["items"]) == len(before) - 1

    with_api(scenario, populated=False)


def test_an_event_expires_after_its_last_write(monkeypatch):
    age_s = AGE_MAX_S // 30
    monkeypatch.setattr("swarmpy.manager.kubernetes.events.AGE_MAX_S", age_s)

    async def scenario(api):
        await api("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
        for name in ("old", "renewed"):
            await api("POST", EVENTS, event(name))
        await api.swarm.run_for(age_s - 10)
        await api("PATCH", f"{EVENTS}/renewed", {"count": 2}, MERGE_PATCH)
        await api.swarm.run_for(80)
        assert [row.name for row in api.store.view.kubernetes_objects.by("kind", "/Event")] == [
            "renewed"
        ]

    with_api(scenario, populated=False)


def test_a_controller_needs_only_create_and_patch():
    async def scenario(api):
        rule = {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]}
        controller = SimulatedApi(api.swarm, await account_with(api, rule, "ClusterRoleBinding"))
        async with controller.client:
            assert (await controller("POST", EVENTS, event("a", message="m"))).code == 201
            patched = await controller("PATCH", f"{EVENTS}/a", {"count": 2}, MERGE_PATCH)
            assert (patched.body["count"], patched.body["message"]) == (2, "m")
            for method in ("GET", "DELETE"):
                assert (await controller(method, f"{EVENTS}/a")).code == 403
            default = "/api/v1/namespaces/default/events"
            assert (await controller("POST", default, event("a", "default"))).code == 201
        await api.swarm.run_for(5)
        assert (await api("GET", f"{default}/a")).code == 200

    with_api(scenario, populated=False)
