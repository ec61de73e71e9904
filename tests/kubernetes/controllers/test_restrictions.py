"""An object whose restriction cannot be enforced takes no effect, and one in use stays so."""

import pytest

from swarmpy.errors import InvalidInput
from tests.kubernetes.controllers.cluster import (
    claim,
    deployment,
    ingress,
    mounting,
    new,
    service,
    with_cluster,
    write_of,
)

pytestmark = pytest.mark.slow

POD_FIELDS = {
    "hostUsers": False,
    "runtimeClassName": "gvisor",
    "schedulingGates": [{"name": "approval"}],
}
INTERNAL = "service.beta.kubernetes.io/aws-load-balancer-internal"
RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"


def balancer(annotations=None, name="web", port=8080, **fields):
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": port}]}
    return new("v1", "Service", name, annotations, spec=spec | fields)


def is_published(cluster, name="web"):
    return any(port.publish for port in cluster.native("load_balancers", name).spec.ports)


def restarted(obj):
    obj["spec"]["template"]["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": "1"}
    return obj


async def store_unchecked(cluster, obj):
    """Replace the text of a stored object, as if an earlier release had admitted it."""
    [stored] = (row for row in cluster.view.kubernetes_objects if row.kind == obj["kind"])
    async with cluster.swarm.stores()["m1"].update() as tx:
        with tx.kubernetes_objects.edit(stored.id) as row:
            row.json = write_of(obj).json
    await cluster.put()


def test_a_pod_waits_for_its_restriction_and_the_others_start():
    async def scenario(cluster):
        held = {name.lower(): name for name in POD_FIELDS}
        objects = [deployment(name, **{key: POD_FIELDS[key]}) for name, key in held.items()]
        await cluster.put(*objects, deployment(runtimeClassName="runc", hostUsers=True))
        assert cluster.pods() == cluster.pods("web") != set()
        for name, key in held.items():
            assert key in cluster.waiting()[f"Deployment/{name}"]
        with pytest.raises(InvalidInput, match="hostUsers"):
            await cluster.put(deployment(hostUsers=False))
        await cluster.put(deployment("hostusers"))
        assert cluster.pods("hostusers")

    with_cluster(scenario)


def test_a_pod_waits_for_the_options_of_its_mount():
    async def scenario(cluster):
        mount = {"name": "v", "mountPath": "/v", "bindMountOptions": ["noexec"]}
        volumes = [{"name": "v", "emptyDir": {}}]
        await cluster.put(deployment(container={"volumeMounts": [mount]}, volumes=volumes))
        assert not cluster.pods()
        assert "bindMountOptions" in cluster.waiting()["Deployment/web"]

    with_cluster(scenario)


def test_a_private_load_balancer_is_not_published():
    async def scenario(cluster):
        private = [
            balancer({INTERNAL: "true"}, "a", 8081),
            balancer({RANGES: "10.0.0.0/8"}, "b", 8082),
            balancer({"networking.gke.io/load-balancer-type": "Internal"}, "c", 8083),
            balancer(None, "d", 8084, loadBalancerSourceRanges=["10.0.0.0/8"]),
            balancer({"service.beta.kubernetes.io/azure-allowed-ip-ranges": "10.0.0.0/8"}, "e", 85),
            balancer({"metallb.io/address-pool": "internal"}, "f", 8086),
        ]
        await cluster.put(
            deployment(), *private, balancer({INTERNAL: "false", RANGES: "0.0.0.0/0"})
        )
        assert [is_published(cluster, name) for name in "abcdef"] == [False] * 6
        assert is_published(cluster)
        assert INTERNAL in cluster.waiting()["Service/a"]
        with pytest.raises(InvalidInput, match=INTERNAL):
            await cluster.put(balancer({INTERNAL: "true"}))

    with_cluster(scenario)


def test_a_load_balancer_of_an_earlier_release_stays_published_and_is_reported():
    async def scenario(cluster):
        await cluster.put(deployment(), balancer())
        await store_unchecked(cluster, balancer({INTERNAL: "true"}))
        await cluster.put(balancer({INTERNAL: "true", "chart": "2"}), settle_s=130)
        assert is_published(cluster)
        assert INTERNAL in str((await cluster.client.health()).problems)
        with pytest.raises(InvalidInput, match=INTERNAL):
            await cluster.put(balancer({INTERNAL: "true"}, port=8081))

    with_cluster(scenario)


def test_a_workload_of_an_earlier_release_keeps_its_rules_until_it_is_deployed_again():
    async def scenario(cluster):
        def is_strict():
            return cluster.native("services", "web").spec.task.pod.is_strict

        await cluster.put(deployment())
        assert is_strict()
        async with cluster.swarm.stores()["m1"].update() as tx:
            with tx.services.edit(cluster.native("services", "web").id) as row:
                row.spec.task.pod.is_strict = False
        await cluster.put(deployment(replicas=2), restarted(deployment(replicas=2)))
        assert not is_strict()
        await cluster.put(deployment(container={"image": "hello:2"}))
        assert is_strict()

    with_cluster(scenario)


def test_a_claim_with_a_data_source_gets_no_empty_volume():
    async def scenario(cluster):
        source = {"kind": "PersistentVolumeClaim", "name": "production"}
        await cluster.put(claim(dataSource=source), mounting("data"))
        assert (cluster.native("volumes", "data"), cluster.pods()) == (None, set())
        assert "dataSource" in cluster.waiting()["PersistentVolumeClaim/data"]

    with_cluster(scenario)


@pytest.mark.parametrize(
    ("obj", "is_served"),
    [
        (ingress(ingressClassName="office"), False),
        (ingress({"nginx.ingress.kubernetes.io/proxy-ssl-verify": "on"}), False),
        (ingress(ingressClassName="traefik"), True),
    ],
    ids=["undefined class", "verified backend", "usual class"],
)
def test_an_ingress_that_may_be_private_is_not_served(obj, is_served):
    async def scenario(cluster):
        await cluster.put(deployment(), service(), obj)
        assert bool(cluster.native("routes", "web").spec.backends) == is_served

    with_cluster(scenario)
