"""What references, classes, LimitRanges and quotas do to the derived objects."""

import copy

import pytest

from swarmpy.errors import PermissionDenied
from swarmpy.rpc.call_warnings import handled_by
from tests.kubernetes.controllers import cluster as k
from tests.kubernetes.controllers.cluster import with_cluster


def simulated(scenario):
    def test():
        with_cluster(scenario)

    return test


def storage_class(name, provisioner="swarmpy.io/local", **fields):
    return k.new("storage.k8s.io/v1", "StorageClass", name, provisioner=provisioner, **fields)


def device(cluster, name="data"):
    return cluster.native("volumes", name).spec.options.get("device")


@simulated
async def test_a_new_template_waits_for_its_secret_while_the_old_pods_run(cluster):
    await cluster.put(k.deployment())
    pods = cluster.pods()
    source = {"secretKeyRef": {"name": "db", "key": "user"}}
    await cluster.put(k.deployment(container={"env": [{"name": "U", "valueFrom": source}]}))
    assert cluster.waiting() == {"Deployment/web": 'secret "db" not found'}
    await cluster.put(k.secret())
    assert cluster.waiting() == {"Deployment/web": 'secret "db" has no key "user"'}
    assert cluster.pods() == pods
    await cluster.put(k.secret(user="me"))
    assert cluster.waiting() == {}
    assert len(cluster.pods() - pods) == 1


@simulated
async def test_a_pod_waits_for_its_claim_instead_of_getting_an_empty_volume(cluster):
    await cluster.put(k.mounting("data"), k.claim(volumeName="disk"))
    assert cluster.waiting()["Deployment/web"] == 'persistentvolumeclaim "data" is not bound'
    assert not cluster.pods()
    await cluster.put(k.volume())
    assert (device(cluster), len(cluster.pods())) == ("/srv/disk", 1)


@simulated
async def test_each_claim_gets_its_own_smallest_volume(cluster):
    claims = [k.claim(name, "2Gi", storageClassName="manual") for name in "abc"]
    sizes = {"tiny": "1Gi", "fit": "2Gi", "huge": "9Gi"}
    volumes = [k.volume(name, size, storageClassName="manual") for name, size in sizes.items()]
    await cluster.put(*volumes, *claims)
    assert [device(cluster, name) for name in "ab"] == ["/srv/fit", "/srv/huge"]
    assert list(cluster.waiting()) == ["PersistentVolumeClaim/c"]


@simulated
async def test_a_later_volume_replaces_a_provisioned_one_only_if_that_is_unused(cluster):
    await cluster.put(k.claim("a-used"), k.mounting("a-used"), k.claim("b-unused"))
    await cluster.put(k.volume("one"), k.volume("two"))
    assert [device(cluster, name) for name in ("a-used", "b-unused")] == [None, "/srv/one"]


@simulated
async def test_a_storage_class_decides_on_provisioning_and_retention(cluster):
    static = storage_class("static", "kubernetes.io/no-provisioner")
    claims = [k.claim(name, storageClassName=name) for name in ("static", "kept", "plain")]
    await cluster.put(static, storage_class("kept", reclaimPolicy="Retain"), *claims)
    assert list(cluster.waiting()) == ["PersistentVolumeClaim/static"]
    users = [k.mounting(name, name) for name in ("kept", "plain")]
    await cluster.put(*users, unused := k.claim("unused", storageClassName="kept"))
    await cluster.delete(*users, *claims, unused)
    assert [row.spec.name for row in cluster.view.volumes] == ["shop_kept"]


@simulated
async def test_the_stand_in_for_a_cloud_disk_outlives_its_workload(cluster):
    mounts = {"volumeMounts": [{"name": "d", "mountPath": "/d"}]}
    web = k.deployment(
        container=mounts, volumes=[{"name": "d", "gcePersistentDisk": {"pdName": "x"}}]
    )
    await cluster.put(web)
    await cluster.put(k.deployment())
    await cluster.delete(web)
    assert cluster.native("volumes", "web-d") is not None


@simulated
async def test_an_ingress_of_another_controller_gets_no_route(cluster):
    await cluster.put(k.ingress(ingressClassName="other"))
    assert cluster.native("routes", "web") is not None
    spec = {"controller": "traefik.io/ingress-controller"}
    await cluster.put(k.new("networking.k8s.io/v1", "IngressClass", "other", spec=spec))
    assert cluster.native("routes", "web") is None


@simulated
async def test_a_load_balancer_whose_port_is_taken_is_pending_until_it_is_free(cluster):
    first, second = (k.service(name, 8090) for name in ("first", "second"))
    for obj in (first, second):
        obj["spec"]["type"] = "LoadBalancer"
    await cluster.put(first, second)
    assert "already published" in cluster.native("load_balancers", "second").allocation_error
    assert "NotAllocated" in {event.reason for event in cluster.view.events}
    await cluster.delete(first)
    assert cluster.native("load_balancers", "second").ports[0].published == 8090


@simulated
async def test_a_limit_range_sets_defaults_without_restarting_pods(cluster):
    limits = k.limit_range(default={"memory": "64Mi"}, max={"memory": "128Mi"})
    await cluster.put(k.deployment("old"))
    await cluster.put(limits, k.deployment("new"))
    pods = cluster.pods()

    def memory(name):
        return cluster.native("services", name).spec.task.containers[0].limits.memory_bytes

    await cluster.put(k.deployment("old", 2))
    await cluster.delete(limits)
    await cluster.put(k.deployment("new", 2))
    assert (memory("old"), memory("new")) == (0, 64 << 20)
    assert cluster.pods() > pods


@simulated
async def test_a_limit_range_refuses_a_pod_and_holds_back_a_deployment(cluster):
    large = {"resources": {"limits": {"memory": "1Gi"}}}
    await cluster.put(k.limit_range(max={"memory": "128Mi"}), k.deployment(container=large))
    assert "maximum memory usage per Container is 128Mi" in cluster.waiting()["Deployment/web"]
    with pytest.raises(PermissionDenied, match='pods "one" is forbidden: maximum memory'):
        await cluster.put(k.new("v1", "Pod", "one", spec=k.pod_spec(large)))


@simulated
async def test_a_quota_grants_the_pods_that_fit_and_never_takes_any_away(cluster):
    await cluster.put(k.quota(pods="3"), k.deployment("a", 2), k.deployment("b", 4))
    assert [len(cluster.pods(name)) for name in "ab"] == [2, 1]
    assert "exceeded quota: quota, requested: pods=1" in cluster.waiting()["Deployment/b"]
    with pytest.raises(PermissionDenied, match="exceeded quota"):
        await cluster.put(k.new("v1", "Pod", "one", spec=k.pod_spec()))
    pods = cluster.pods()
    await cluster.put(k.quota(pods="1"))
    assert cluster.pods() == pods
    await cluster.put(k.quota(pods="4"), k.deployment("a", 0))
    assert ([len(cluster.pods(name)) for name in "ab"], cluster.waiting()) == ([0, 4], {})


@simulated
async def test_a_quota_limits_requests_autoscalers_and_object_counts(cluster):
    small = {"resources": {"requests": {"cpu": "100m"}}}
    await cluster.put(k.quota(**{"requests.cpu": "350m", "secrets": "1"}), k.secret("one"))
    await cluster.put(k.deployment(container=small), k.autoscaler(most=9), k.deployment("vague"))
    assert cluster.native("services", "web").spec.autoscale.max_replicas == 3
    assert "must specify requests.cpu" in cluster.waiting()["Deployment/vague"]
    with pytest.raises(PermissionDenied, match='secrets "two" is forbidden: exceeded quota'):
        await cluster.put(k.secret("two"))


@simulated
async def test_a_paused_deployment_scales_but_keeps_its_template(cluster):
    await cluster.put(k.deployment())
    changed = k.deployment(replicas=2, container={"image": "hello:2"})
    for paused, image in ((True, "hello:1"), (False, "hello:2")):
        await cluster.put(changed | {"spec": changed["spec"] | {"paused": paused}})
        spec = cluster.native("services", "web").spec
        assert (spec.task.containers[0].image, spec.replicated.replicas) == (image, 2)


@simulated
async def test_a_suspended_job_starts_when_it_is_resumed(cluster):
    template = {"spec": k.pod_spec(restartPolicy="Never")}
    for suspend in (True, False):
        spec = {"suspend": suspend, "template": template}
        await cluster.put(k.new("batch/v1", "Job", "once", spec=spec))
        assert (cluster.native("services", "once") is None) == suspend


@simulated
async def test_a_new_template_warns_of_the_native_settings_that_it_removes(cluster):
    await cluster.put(k.deployment(container={"tty": True}))
    service = cluster.native("services", "web")
    spec = copy.deepcopy(service.spec)
    spec.task.containers[0].init = True
    spec.task.containers[0].host.ulimits.add(name="nofile", soft=5, hard=5)
    await cluster.client.update_service(service.id, spec)
    warnings = []
    with handled_by(warnings.append):
        await cluster.put(k.deployment(container={"image": "hello:2"}))
        await cluster.put(k.deployment(container={"image": "hello:3"}))
    [warning] = warnings
    assert "outside Kubernetes: containers.host.ulimits, containers.init; set them" in warning
    assert not cluster.native("services", "web").spec.task.containers[0].init
