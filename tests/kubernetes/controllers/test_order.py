"""Objects that refer to each other reach the same native state in any order, and stay there."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from swarmpy.core.model.references import file_references
from swarmpy.kubernetes.controllers import dependents
from swarmpy.manager.kubernetes.interface import ObjectSet
from tests.kubernetes.controllers import cluster as k
from tests.kubernetes.controllers.cluster import with_cluster

WEB = k.deployment(
    replicas=2,
    container={
        "envFrom": [{"secretRef": {"name": "db"}}, {"configMapRef": {"name": "settings"}}],
        "volumeMounts": [{"name": "d", "mountPath": "/d"}],
        "resources": {"requests": {"cpu": "10m"}},
    },
    priorityClassName="high",
    volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": "data"}}],
)
AUTH = {
    "nginx.ingress.kubernetes.io/auth-type": "basic",
    "nginx.ingress.kubernetes.io/auth-secret": "users",
}
REFERENCED = [
    k.secret(),
    k.new("v1", "ConfigMap", "settings", data={"mode": "fast"}),
    k.new("scheduling.k8s.io/v1", "PriorityClass", "high", value=1000),
    k.volume(storageClassName="manual"),
    k.claim(storageClassName="manual"),
    k.service(),
    k.budget(),
    k.autoscaler(),
]
OBJECTS = [
    *REFERENCED,
    k.secret("users", auth="me:$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/"),
    k.ingress(AUTH),
    WEB,
]
TABLES = ("services", "load_balancers", "routes", "volumes", "configs", "secrets")


def specs(cluster):
    """Return all native specs, without the ids that the manager generates."""
    found = {}
    for table in TABLES:
        for row in cluster.view.table(table):
            spec = found[table, row.spec.name] = type(row.spec)()
            spec.CopyFrom(row.spec)
            for reference in file_references(spec.task) if table == "services" else ():
                reference.ClearField("id")
    return found


def state_after(objects, pause_s):
    async def scenario(cluster):
        for obj in objects:
            await cluster.put(obj, settle_s=pause_s)
        await cluster.swarm.run_for(k.SETTLE_S)
        assert cluster.waiting() == {}
        assert len(cluster.pods()) == 2
        return specs(cluster)

    return with_cluster(scenario)


@pytest.fixture(scope="module")
def expected():
    return state_after(OBJECTS, 0)


def test_every_reference_takes_effect(expected):
    web = expected["services", "shop_web"]
    assert (web.task.priority, web.autoscale.max_replicas) == (1000, 5)
    assert web.disruption.max_unavailable.count == 1
    assert [port.target for port in web.endpoint.ports] == [80]
    assert expected["volumes", "shop_data"].options["device"] == "/srv/disk"
    assert expected["routes", "shop_web"].filters[0].basic_auth.users[0].startswith("me:")


@pytest.mark.slow
@settings(max_examples=12, deadline=None)
@given(objects=st.permutations(OBJECTS), pause_s=st.sampled_from([0, 1]))
@example(objects=OBJECTS[::-1], pause_s=1)
def test_any_order_reaches_the_same_state(expected, objects, pause_s):
    assert state_after(objects, pause_s) == expected


@pytest.mark.parametrize("fields", [{"storageClassName": "manual"}, {}], ids=["waits", "local"])
@pytest.mark.parametrize("together", [False, True])
def test_no_pod_starts_before_its_claim_has_the_volume_that_just_arrived(fields, together):
    async def scenario(cluster):
        await cluster.put(*REFERENCED[:3], k.claim(**fields))
        if together:
            await cluster.client.write_kubernetes_objects(
                [k.write_of(WEB), k.write_of(k.volume(**fields))]
            )
            await cluster.swarm.run_for(k.SETTLE_S)
        else:
            await cluster.put(k.volume(**fields), WEB)
        assert cluster.native("volumes", "data").spec.options["device"] == "/srv/disk"
        assert (cluster.waiting(), len(cluster.pods())) == ({}, 2)

    with_cluster(scenario)


def versions(cluster):
    tables = (*TABLES, "kubernetes_objects")
    return {row.id: row.version for table in tables for row in cluster.view.table(table)}


def test_a_second_write_and_a_new_leader_change_nothing():
    async def scenario(cluster):
        await cluster.put(*OBJECTS[::-1])
        assert cluster.waiting() == {}
        before = versions(cluster), cluster.pods()
        await cluster.put(*OBJECTS)
        assert (versions(cluster), cluster.pods()) == before
        leader = cluster.swarm.leader()
        name = next(name for name, host in cluster.swarm.hosts.items() if host is leader)
        on_leader = {task.id for task in cluster.view.tasks.by("node_id", name)}
        await cluster.swarm.crash(name)
        await cluster.swarm.run_for(k.SETTLE_S)
        assert cluster.swarm.leader() not in (None, leader)
        assert versions(cluster) == before[0]
        assert cluster.pods() >= before[1] - on_leader

    with_cluster(scenario, managers=3)


def test_deleting_what_a_workload_refers_to_keeps_its_pods_and_data():
    async def scenario(cluster):
        await cluster.put(*OBJECTS)
        pods, data = cluster.pods(), cluster.native("volumes", "data")
        await cluster.delete(*REFERENCED)
        assert cluster.pods() == pods
        kept = cluster.native("volumes", "data")
        assert (kept.id, kept.spec, kept.node_ids) == (data.id, data.spec, data.node_ids)
        web = cluster.native("services", "web").spec
        assert not web.HasField("autoscale")
        assert not web.HasField("disruption")
        await cluster.put(WEB | {"spec": WEB["spec"] | {"replicas": 3}})
        assert len(cluster.pods() - pods) == 1
        assert cluster.pods() > pods

    with_cluster(scenario)


def test_a_change_affects_only_related_objects():
    async def scenario(cluster):
        others = [make(f"app{n}") for n in range(10) for make in (k.deployment, k.service)]
        await cluster.put(*OBJECTS, *others)
        objects = ObjectSet(cluster.view)

        def affected(group, kind, name):
            row = objects.get(group, kind, k.NAMESPACE, name)
            return [f"{one.kind}/{one.name}" for one in dependents(row, objects)]

        assert affected("", "Service", "app3") == ["Deployment/app3"]
        assert affected("apps", "Deployment", "app3") == []
        assert affected("apps", "Deployment", "web") == ["HorizontalPodAutoscaler/web"]
        assert affected("policy", "PodDisruptionBudget", "web") == ["Deployment/web"]
        assert affected("", "Secret", "db") == []
        assert affected("", "Secret", "users") == ["Ingress/web"]

    with_cluster(scenario)
