"""A watch encodes only what changed, with the same result as a new listing."""

import json
import random
from collections import Counter
from typing import Any

import pytest

from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import TABLE_OF, ObjectCache
from swarmpy.core.model.kubernetes.kubernetes_object import TEMPLATE_ANNOTATION
from swarmpy.kubernetes.apiserver.reading.history import History
from swarmpy.kubernetes.apiserver.reading.live_objects import LiveObjects
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.pb.control_pb2 import RemovedRow
from swarmpy.pb.objects_pb2 import (
    Config,
    CronJob,
    Event,
    KubernetesObject,
    LoadBalancer,
    Revision,
    Service,
    Stack,
    Task,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, LoadBalancerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)
from tests.support import builders
from tests.support.operation_count import assert_same_cost, counting_lines

KINDS = (
    "pods", "deployments", "replicasets", "daemonsets", "statefulsets", "controllerrevisions",
    "jobs", "cronjobs", "services", "endpoints", "endpointslices", "configmaps", "events",
    "nodes", "namespaces", "leases",
)  # fmt: skip
STACK = Stack(id="shop", name="shop")


def spec_of(name: str) -> ServiceSpec:
    task = builders.task_spec(labels={"app": name})
    if name == "db":
        return builders.stateful_spec("shop_db", task=task)
    spec = builders.service_spec(f"shop_{name}", replicas=None if name == "log" else 2, task=task)
    if name == "job":
        spec.replicated_job.completions = 1
    return spec


def service(name: str) -> Service:
    row = builders.service(name, spec_of(name))
    row.stack_id, row.cron_job_id = STACK.id, "cron" if name == "job" else ""
    row.ports.add(target=80, published=8080)
    return row


def task(owner: str, number: int, node_id: str = "n0", state: Any = TASK_STATE_RUNNING) -> Task:
    return builders.task(f"{owner}-{number}", of=service(owner), on=node_id, state=state)


def balancer(name: str, selected: str) -> LoadBalancer:
    spec = LoadBalancerSpec(name=f"shop_{name}", selector={"app": selected})
    return LoadBalancer(id=f"lb-{name}", stack_id=STACK.id, spec=spec)


def stored(kind: ResourceType, name: str, row_id: str) -> KubernetesObject:
    obj = {
        "apiVersion": kind.api_version,
        "kind": kind.name,
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {"template": {"spec": {"containers": []}}},
    }
    return KubernetesObject(
        id=row_id,
        group=kind.group,
        kind=kind.name,
        namespace="shop",
        name=name,
        json=json.dumps(obj).encode(),
    )


def random_row(rng: random.Random, kind: ResourceType) -> Any:
    name, number = rng.choice(["web", "db", "log", "job"]), rng.randrange(2)
    owner = service(name)
    if rng.random() < 0.2:
        owner.removing = True
        owner.spec.annotations[rng.choice([TEMPLATE_ANNOTATION, "other"])] = "{}"
    stored_kind = rng.choice([kind if kind.is_stored else find_kind("jobs"), find_kind("deploy")])
    written = stored(stored_kind, name, f"{stored_kind.name}-{name}-{number}")
    written.tombstone = bool(number)
    state = rng.choice([TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_FAILED])
    config = ConfigSpec(name=f"shop_{name}.{number + 1}")
    return rng.choice(
        [
            STACK,
            owner,
            owner,
            written,
            *[task(name, number, f"n{rng.randrange(2)}", state)] * 3,
            builders.node(f"n{number}", state=rng.choice([NODE_STATE_READY, NODE_STATE_DOWN])),
            Revision(id=f"r{name}{number}", service_id=name, number=number + 1, spec=owner.spec),
            balancer(name, rng.choice(["web", "db"])),
            CronJob(id="cron", stack_id=STACK.id, spec=builders.cron_job_spec()),
            Config(id=config.name, stack_id=STACK.id, number=number + 1, spec=config),
            Event(id=f"e{name}", object_id=rng.choice([name, f"{name}-0", written.id])),
        ]
    )


def random_change(rng: random.Random, kind: ResourceType, cache: ObjectCache) -> Changes:
    index, row = cache.index + 1, random_row(rng, kind)
    if rng.random() < 0.02:
        kept = (row for rows in cache.tables.values() for row in rows.values())
        return Changes(index, True, tuple(row for row in kept if rng.random() < 0.9), ())
    if rng.random() < 0.2:
        return Changes(index, False, (), (RemovedRow(table=TABLE_OF[type(row)], id=row.id),))
    row = type(row).FromString(row.SerializeToString())
    row.version = index
    return Changes(index, False, (row,), ())


def listing(cache: ObjectCache, kind: ResourceType, namespace: str | None) -> dict[str, Any]:
    return {obj["metadata"]["uid"]: obj for obj in kind.objects(ClusterView(cache, namespace))}


@pytest.mark.sample(3)
@pytest.mark.slow
@pytest.mark.parametrize("namespace", [None, "shop"])
@pytest.mark.parametrize("plural", KINDS)
def test_updated_objects_equal_a_new_listing(plural: str, namespace: str | None) -> None:
    kind, rng = find_kind(plural), random.Random(f"{plural}{namespace}")
    namespace = namespace if kind.has_namespace else None
    live, cache, updates = LiveObjects(kind, namespace), ObjectCache(), 0
    for _ in range(250):
        change, before = random_change(rng, kind, cache), live.by_uid
        changed = live.apply(change)
        cache.take(change)
        assert live.by_uid == listing(cache, kind, namespace)
        uids = {*before, *live.by_uid}
        differing = {uid for uid in uids if before.get(uid) != live.by_uid.get(uid)}
        assert change.resync or set(changed) == differing
        updates += bool(changed)
    assert updates > 3


def rows_of_app(kind: ResourceType, name: str) -> list[Any]:
    return [
        service(name),
        Revision(id=f"r-{name}", service_id=name, number=1, spec=spec_of(name)),
        task(name, 0),
        balancer(name, name),
        Config(id=f"c-{name}", stack_id=STACK.id, spec=ConfigSpec(name=f"shop_{name}")),
        Event(id=f"e-{name}", object_id=f"{name}-0"),
        stored(kind if kind.is_stored else find_kind("deploy"), name, f"k-{name}"),
    ]


@pytest.mark.parametrize(
    "plural",
    ["pods", "deploy", "replicasets", "services", "endpointslices", "cm", "events", "leases"],
)
def test_the_cost_of_a_change_does_not_depend_on_the_other_objects(plural: str) -> None:
    resource = ResourcePath(find_kind(plural))

    def cost(count: int) -> Counter[str]:
        history = History(resource.kind)
        rows = [row for n in range(count) for row in rows_of_app(resource.kind, f"app{n}")]
        history.apply(Changes(1, True, (STACK, builders.node("n0"), *rows), ()), 0)
        before, added = history.version, rows_of_app(resource.kind, "new")
        with counting_lines() as lines:
            history.apply(Changes(2, False, tuple(added), ()), 0)
            assert history.events_after(before)
        return lines

    assert_same_cost(cost(3), cost(60))


def test_a_listing_of_one_namespace_does_not_encode_the_others() -> None:
    cache = ObjectCache()
    cache.take(Changes(1, True, (STACK, service("web"), task("web", 0)), ()))
    assert listing(cache, find_kind("pods"), "shop")
    assert not listing(cache, find_kind("pods"), "other")
