"""An account that may edit one namespace cannot use or take over the objects of another."""

import asyncio

import pytest

from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb.control_pb2 import ApplyObjectsRequest
from swarmpy.pb.objects_pb2 import Secret, Volume
from swarmpy.pb.specs_pb2 import AcmeDnsSettings, ClusterSpec, LoadBalancerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, PUBLISH_MODE_HOST
from tests.manager.one_manager import put
from tests.manager.tenants import SETUP, manifest, namespace, stack, tenants

PODS = [{"network": "pods"}]
LATER = {"optional": True, "on_change": FILE_CHANGE_LIVE}


@pytest.fixture
async def swarm():
    async with tenants() as fixture:
        await fixture.admin.apply_objects(stack("priv", networks=[{"name": "priv_default"}]))
        yield fixture


def service(name="a_x", *, task=None, spec=None, **container):
    task = {"containers": [{"name": "c", "image": "hello", **container}], **(task or {})}
    mode = {} if "stateful" in (spec or {}) else {"replicated": {"replicas": 1}}
    return ServiceSpec(name=name, task=task, **mode, **(spec or {}))


def workload(name="a_x", **fields):
    return stack(services=[service(name, **fields)])


def secret(**reference):
    return {"secrets": [{"target": "/s", **reference}]}


def volume(source):
    return workload(mounts=[{"source": source, "target": "/v"}])


def port(**fields):
    return workload(spec={"endpoint": {"ports": [{"target": 1, **fields}]}})


def balancer(name="a_x", **fields):
    return stack(load_balancers=[{"name": name, "networks": PODS, **fields}])


def route(*hosts, of="a", name="r", path="", backend=None, **fields):
    backends = [{"service": f"{of}_x", "port": 80, **(backend or {})}]
    matches = [{"hosts": hosts, "path": path}]
    spec = {"name": f"{of}_{name}", "matches": matches, "backends": backends, **fields}
    return stack(of, routes=[spec])


def cron_job(**container):
    job = {"task": service(**container).task, "replicated_job": {"completions": 1}}
    return stack(cron_jobs=[{"name": "a_x", "schedule": "@daily", "job": job}])


INIT = {"init_containers": [{"name": "i", "image": "hello", **secret(name="b_pw")}]}
B_SECRET = "get secrets 'pw' in namespace 'b'"
REFUSED = {
    "secret": (workload(**secret(name="b_pw")), B_SECRET),
    "secret with a stale id": (workload(**secret(id="stale", name="b_pw")), B_SECRET),
    "secret by stored name": (workload(**secret(id="stale", name="b_pw.1")), B_SECRET),
    "secret by version": (workload(**secret(id="stale", name="b_pw", version=1)), B_SECRET),
    "keys of a secret": (workload(**secret(id="stale", name="b_pw", key="guess")), B_SECRET),
    "missing secret": (workload(**secret(name="b_none")), "secrets 'none' in namespace 'b'"),
    "later secret": (workload(**secret(name="b_later", **LATER)), "'later' in namespace 'b'"),
    "later namespace": (workload(**secret(name="c_pw", **LATER)), "namespace 'c'"),
    "later nested namespace": (workload(**secret(name="a_b_pw", **LATER)), "namespace 'a_b'"),
    "later secret of no stack": (workload(**secret(name="pw", **LATER)), "namespace 'default'"),
    "init container": (workload(task=INIT), B_SECRET),
    "cron job": (cron_job(**secret(id="stale", name="b_pw")), B_SECRET),
    "environment": (workload(environment_from=[{"secret": {"id": "x", "name": "b_pw"}}]), B_SECRET),
    "config": (workload(configs=[{"id": "x", "name": "b_cfg", "target": "/c"}]), "configmaps"),
    "volume": (volume("b_data"), "persistentvolumeclaims 'data' in namespace 'b'"),
    "undeclared volume": (volume("b_cache"), "'cache' in namespace 'b'"),
    "engine name of a volume": (volume("b_data.0123"), "namespace 'b'"),
    "volume in a template": (volume('{{"b_data"}}'), "namespace 'b'"),
    "volume from a variable": (volume("{{.Task.Hostname}}"), "not a cluster administrator"),
    "ephemeral volume": (volume("swarmpy-task-tmp"), "not a cluster administrator"),
    "network": (workload(task={"networks": [{"network": "priv_default"}]}), "use networks"),
    "balancer network": (balancer(networks=[{"network": "priv_default"}]), "use networks"),
    "fixed address": (
        workload(task={"networks": [{"network": "pods", "address": "10.244.0.9"}]}),
        "address 10.244.0.9",
    ),
    "dotted service": (workload("a_web.b", task={"networks": PODS}), "DNS name 'web.b'"),
    "dotted balancer": (balancer("a_web.b"), "DNS name 'web.b'"),
    "internet name": (balancer("a_example.com"), "DNS name 'example.com'"),
    "whole name as a short one": (balancer("a_b_web"), "DNS name 'b_web'"),
    "alias": (balancer(networks=[{"network": "pods", "aliases": ["WEB"]}]), "DNS name 'web'"),
    "dotted alias": (
        workload(task={"networks": [{"network": "pods", "aliases": ["tasks.web"]}]}),
        "DNS name 'tasks.web'",
    ),
    "hostname": (workload(task={"networks": PODS}, hostname="web"), "DNS name 'web'"),
    "container name": (
        workload(task={"networks": PODS}, spec={"container_name": "example.com"}),
        "DNS name 'example.com'",
    ),
    "hostname in a template": (
        workload(task={"networks": PODS}, hostname='{{"web.b.svc.cluster.local"}}'),
        "DNS name 'web.b.svc",
    ),
    "stateful hostname": (
        workload(task={"networks": PODS}, spec={"stateful": {"hostname": "db.b"}}),
        "DNS name 'db.b-",
    ),
    "host": (route("b.test"), "host 'b.test' conflicts with namespace 'b'"),
    "host in upper case": (route("a.test", "B.Test"), "host 'b.test' conflicts"),
    "wildcard": (route("*.test"), "conflicts with namespace 'b'"),
    "catch-all": (route(), "without a host conflicts with namespace 'b'"),
    "no matches": (stack(routes=[{"name": "a_r"}]), "without a host conflicts"),
    "backend": (route("a.test", backend={"service": "b_web"}), "update services 'web'"),
    "later backend": (route("a.test", backend={"service": "b_new"}), "update services 'new'"),
    "mirror": (route("a.test", backend={"service": "b_web", "mirror_percent": 9}), "backend"),
    "TLS secret": (route("a.test", tls={"secret": "b_pw"}), B_SECRET),
    "later TLS secret": (route("a.test", tls={"secret": "b_tls"}), "secrets 'tls'"),
    "external address": (
        balancer(ports=[{"port": 53}], external_addresses=["192.0.2.1"]),
        "use externaladdresses",
    ),
    "address of a port": (
        port(published=9, address="192.0.2.1"),
        "use externaladdresses",
    ),
    "published port": (balancer(ports=[{"port": 1, "published": 8080}]), "8080/tcp is in use"),
    "ingress port": (balancer(ports=[{"port": 1, "published": 80}]), "80/tcp is in use"),
    "host port": (
        port(published=8080, mode=PUBLISH_MODE_HOST),
        "8080/tcp is in use",
    ),
    "dependency": (workload(spec={"depends_on": [{"service": "b_web"}]}), "dependency 'b_web'"),
    "anti-affinity": (
        workload(
            task={"placement": {"anti_affinity": [{"service": "b_web", "topology_key": "node.id"}]}}
        ),
        "affinity to 'b_web'",
    ),
    "budget name": (
        workload(spec={"disruption": {"name": "b_web", "max_unavailable": {"count": 1}}}),
        "name 'b_web'",
    ),
    "runtime label": (workload(labels={"swarmpy.order": "x"}), "reserved"),
}  # fmt: skip


@pytest.mark.parametrize("case", REFUSED)
async def test_a_reference_to_another_namespace_is_refused(swarm, case):
    request, message = REFUSED[case]
    before = swarm.store.index
    for dry_run in (True, False):
        request.dry_run = dry_run
        with pytest.raises(PermissionDenied, match=message):
            await swarm.ed.apply_objects(request)
    assert swarm.store.index == before


async def test_references_within_the_same_namespace_are_allowed(swarm):
    like_b = SETUP[SETUP.index("kind: Secret") :].replace("namespace: b", "namespace: a")
    await swarm.ed.apply_objects(manifest(like_b.replace("b.test", "a.test").replace("8080", "81")))
    await swarm.admin.login_registry("docker.io", "user", "password")
    for request in (
        workload("a_s", **secret(name="a_pw")),
        workload("a_l", **secret(name="a_later", **LATER)),
        workload("a_web-v1.2", task={"networks": PODS}, hostname="{{.Service.Name}}"),
        workload("a_my_db", task={"networks": [{"network": "pods", "aliases": ["db"]}]}),
        workload("a_v", mounts=[{"source": "{{.Service.Name}}-{{.Task.Slot}}", "target": "/v"}]),
        stack(
            secrets=[{"name": "a_db_password", "data": b"x"}],
            services=[service("a_t", **secret(name="a_db_password"))],
        ),
        route("a.test", path="/more", name="second"),
        route("*.a.test", name="wild"),
    ):
        response = await swarm.ed.apply_objects(request)
        assert {change.action for change in response.changes} == {"created"}
    with pytest.raises(NotFound, match="secret 'a_db_typo' not found"):
        await swarm.ed.apply_objects(workload(**secret(name="a_db_typo")))


async def test_an_id_is_checked_regardless_of_the_accompanying_name(swarm):
    [row] = swarm.store.view.secrets
    await swarm.ed.apply_objects(workload())
    with pytest.raises(PermissionDenied, match=B_SECRET):
        await swarm.ed.update_service("a_x", service(**secret(id=row.id, name="a_own")))
    network = swarm.store.view.networks.resolve("priv_default")
    with pytest.raises(PermissionDenied, match="use networks"):
        await swarm.ed.update_service("a_x", service(task={"networks": [{"network": network.id}]}))


async def test_permissions_in_the_other_namespace_allow_the_reference(swarm):
    await swarm.bind("view", "b")
    for case in ("secret", "volume", "backend"):
        with pytest.raises(PermissionDenied):
            await swarm.ed.apply_objects(REFUSED[case][0])
    await swarm.bind("edit", "b")
    await swarm.bind("edit", "priv")
    for case in ("secret", "volume", "backend", "network"):
        assert (await swarm.ed.apply_objects(REFUSED[case][0])).changes
    await swarm.bind("cluster-admin")
    assert (await swarm.ed.apply_objects(route("b.test"))).changes


async def test_an_administrators_reference_survives_ordinary_use(swarm):
    joined = {"networks": [{"network": "priv_default"}]}
    for image in ("hello:1", "hello:2"):
        await swarm.admin.apply_objects(workload(task=joined, image=image, **secret(name="b_pw")))
    assert (await swarm.ed.scale("a_x", 3)).spec.replicated.replicas == 3
    assert (await swarm.ed.restart("a_x")).spec.task.force_update == 1
    assert (await swarm.ed.rollback("a_x")).spec.task.containers[0].image == "hello:1"
    with pytest.raises(PermissionDenied, match=B_SECRET):
        await swarm.ed.apply_objects(workload(task=joined, image="evil", **secret(name="b_pw")))
    await swarm.ed.apply_objects(workload(task=joined, image="hello:3"))
    for revision in (0, 1):
        with pytest.raises(PermissionDenied, match=B_SECRET):
            await swarm.ed.rollback("a_x", revision=revision)


async def test_a_new_secret_version_reaches_a_follower_in_another_namespace(swarm):
    await swarm.ed.apply_objects(stack(secrets=[{"name": "a_pw", "data": b"1"}]))
    both = [{"name": "a_pw", "target": "/a"}, {"name": "b_pw", "target": "/b"}]
    await swarm.admin.apply_objects(stack("priv", services=[service("priv_x", secrets=both)]))
    await swarm.ed.apply_objects(stack(secrets=[{"name": "a_pw", "data": b"2"}]))
    followed = swarm.service("priv_x").spec.task.containers[0].secrets[0].id
    assert swarm.store.view.secrets.get(followed).spec.data == b"2"


async def test_a_route_to_a_foreign_backend_cannot_be_opened_up(swarm):
    filters = [{"ip_allow_list": {"ranges": ["192.0.2.0/24"]}}]
    await swarm.admin.apply_objects(route("a.test", backend={"service": "b_web"}, filters=filters))
    with pytest.raises(PermissionDenied, match="backend 'b_web'"):
        await swarm.ed.apply_objects(route("a.test", backend={"service": "b_web"}))


async def test_a_second_claim_by_an_administrator_is_kept_but_not_widened(swarm):
    await asyncio.sleep(0.002)  # claims are ordered by milliseconds
    await swarm.admin.apply_objects(route("b.test", path="/a"))
    await swarm.ed.apply_objects(route("b.test", path="/a", backend={"service": "a_other"}))
    for wider in (route("b.test", path="/"), route("b.test", path="/a", priority=9)):
        with pytest.raises(PermissionDenied, match="conflicts with namespace 'b'"):
            await swarm.ed.apply_objects(wider)


async def test_a_member_can_give_up_a_second_claim(swarm):
    def site(host):
        [spec] = route(host, path="/a").stacks
        spec.services.append(service())
        return spec

    await asyncio.sleep(0.002)
    await swarm.admin.deploy(site("b.test"))
    await swarm.ed.deploy(site("a.test"))
    routes = swarm.store.view.routes
    assert [row.spec.matches[0].hosts for row in routes if row.retiring] == [["b.test"]]


async def test_a_shared_host_is_open_until_it_is_unshared(swarm):
    await swarm.admin.update_cluster(ClusterSpec(shared_hosts=["B.test"]))
    await swarm.ed.apply_objects(route("b.test", path="/a"))
    cluster = await swarm.admin.update_cluster(ClusterSpec(shared_hosts=[""]))
    assert cluster.spec.shared_hosts == []
    with pytest.raises(PermissionDenied):
        await swarm.ed.apply_objects(route("b.test", path="/more", name="more"))
    with pytest.raises(InvalidInput, match=r"shared_hosts\[0\]"):
        await swarm.admin.update_cluster(ClusterSpec(shared_hosts=["http://b.test"]))


async def test_one_of_two_concurrent_claims_is_denied(swarm):
    await swarm.bind("edit", "priv")
    claims = (swarm.ed.apply_objects(route("new.test", of=of)) for of in ("a", "priv"))
    results = await asyncio.gather(*claims, return_exceptions=True)
    assert sum(isinstance(result, PermissionDenied) for result in results) == 1


async def test_names_under_the_prefix_of_another_namespace_are_refused(swarm):
    await swarm.admin.apply_objects(namespace("a_b", {}))
    with pytest.raises(PermissionDenied, match=r"name .a_b_web.* namespace .a_b."):
        await swarm.ed.apply_objects(balancer("a_b_web", networks=[]))


async def test_a_service_cannot_take_the_name_of_a_stateful_task_of_another_namespace(swarm):
    stateful = {"task": {"networks": PODS}, "spec": {"stateful": {"hostname": "db"}}}
    await swarm.admin.apply_objects(stack("b", services=[service("b_db", **stateful)]))
    await swarm.ed.apply_objects(workload("a_db", **stateful))
    with pytest.raises(PermissionDenied, match="DNS name 'db-0'"):
        await swarm.ed.apply_objects(balancer("a_db-0"))


async def test_a_balancer_cannot_shadow_a_service_of_another_namespace(swarm):
    await swarm.admin.create_service(service("a_admins"))
    with pytest.raises(PermissionDenied, match="namespace 'default'"):
        await swarm.ed.apply_objects(balancer("a_admins"))


async def test_labels_cannot_attract_the_traffic_of_a_cluster_wide_balancer(swarm):
    await swarm.admin.create_load_balancer(LoadBalancerSpec(name="all", selector={"app": "x"}))
    for request in (workload(task={"labels": {"app": "x"}}), workload(labels={"app": "x"})):
        with pytest.raises(PermissionDenied, match="load balancer 'all' selects"):
            await swarm.ed.apply_objects(request)


async def test_the_volume_of_a_removed_namespace_cannot_be_adopted_by_another(swarm):
    await put(swarm.store, volumes=[Volume(id="v", stack_id="gone", spec={"name": "a_b_data"})])
    for request in (stack(volumes=[{"name": "a_b_data"}]), volume("a_b_data")):
        with pytest.raises(PermissionDenied, match="namespace 'a_b'"):
            await swarm.ed.apply_objects(request)


async def test_a_custom_role_needs_a_rule_for_registry_credentials(swarm):
    rule = {"verbs": ["create"], "groups": ["apps"], "resources": ["deployments"]}
    await swarm.admin.apply_objects(ApplyObjectsRequest(roles=[{"name": "ci", "rules": [rule]}]))
    await swarm.bind("ci", "priv")
    await swarm.admin.login_registry("registry.test", "user", "password")
    await swarm.ed.apply_objects(stack("priv", services=[service("priv_public")]))
    private = service("priv_private", image="registry.test/app")
    with pytest.raises(PermissionDenied, match="use registrycredentials"):
        await swarm.ed.apply_objects(stack("priv", services=[private]))


@pytest.mark.parametrize(
    "request_",
    [
        namespace("B", {}),
        namespace("b_x", {}),
        namespace("web.b", {}),
        namespace("c", {"kubernetes.io/metadata.name": "b"}),
    ],
)
async def test_a_new_namespace_cannot_pose_as_another(swarm, request_):
    await swarm.bind("edit")
    with pytest.raises(PermissionDenied, match="namespace"):
        await swarm.ed.apply_objects(request_)
    assert (await swarm.ed.apply_objects(namespace("c", {}))).changes[0].action == "created"


async def test_a_name_that_matches_an_id_prefix_cannot_remove_a_foreign_secret(swarm):
    own = Secret(id="db0", stack_id=swarm.store.view.stacks.resolve("a").id, spec={"name": "a_s"})
    await put(swarm.store, secrets=[own, Secret(id="s", number=2, spec={"name": "db.2"})])
    with pytest.raises(PermissionDenied, match="delete secrets 'db'"):
        await swarm.ed.remove_secret("db")


async def test_volume_reattachment_and_tag_lookups_need_permission_on_their_object(swarm):
    with pytest.raises(PermissionDenied, match="patch persistentvolumeclaims 'data'"):
        await swarm.ed.reattach_volume("b_data", "w1")
    for name in ("", "b_web"):
        with pytest.raises(PermissionDenied):
            await swarm.ed.resolve_images(["hello"], service=name)


async def test_a_tag_lookup_needs_permission_to_use_the_registry_credential(swarm):
    rule = {"verbs": ["patch"], "groups": ["*"], "resources": ["*"]}
    await swarm.admin.apply_objects(ApplyObjectsRequest(roles=[{"name": "p", "rules": [rule]}]))
    await swarm.bind("p", "b")
    await swarm.admin.login_registry("registry.test", "user", "password")
    await swarm.ed.resolve_images(["hello"], service="b_web")
    with pytest.raises(PermissionDenied, match="use registrycredentials"):
        await swarm.ed.resolve_images(["registry.test/app"], service="b_web")


async def test_a_certificate_through_the_dns_provider_needs_permission_for_its_domain(swarm):
    acme = {"acme": True}
    with pytest.raises(PermissionDenied, match=r"use dnsdomains 'corp\.test'"):
        await swarm.ed.apply_objects(route("*.corp.test", tls=acme))
    domains, credentials = ["corp.test", "a.corp.test"], {"auth_token": "t"}
    dns = AcmeDnsSettings(provider="cloudflare", domains=domains, credentials=credentials)
    with pytest.raises(PermissionDenied):
        await swarm.ed.update_cluster(acme_dns=dns)
    await swarm.admin.update_cluster(acme_dns=dns)
    await swarm.ed.apply_objects(route("elsewhere.test", tls=acme))
    await swarm.ed.apply_objects(route("mail.corp.test", tls={"cluster": True}))
    with pytest.raises(PermissionDenied, match=r"use dnsdomains 'a\.corp\.test'"):
        await swarm.ed.apply_objects(route("www.a.corp.test", tls=acme))

    rule = {"verbs": ["use"], "resources": ["dnsdomains"], "resourceNames": ["a.corp.test"]}
    kind = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole"}
    role = {**kind, "metadata": {"name": "dns"}, "rules": [{"apiGroups": ["*"], **rule}]}
    await swarm.admin.apply_objects(manifest(role))
    await swarm.bind("dns", "a")
    await swarm.ed.apply_objects(route("www.a.corp.test", "*.a.corp.test", tls=acme))
    with pytest.raises(PermissionDenied, match=r"use dnsdomains 'corp\.test'"):
        await swarm.ed.apply_objects(route("mail.corp.test", tls=acme))


@pytest.mark.parametrize(
    "foreign",
    [{"address": "http://x/", "service": "b_web"}, {"address": "https://sso.example/verify"}],
)
async def test_only_an_administrator_names_an_outside_authentication_service(swarm, foreign):
    def protected(auth, **fields):
        return route("a.test", filters=[{"forward_auth": auth}], **fields)

    await swarm.ed.apply_objects(protected({"address": "http://x/", "service": "a_auth"}))
    with pytest.raises(PermissionDenied, match="not a cluster administrator"):
        await swarm.ed.apply_objects(protected(foreign))
    await swarm.admin.apply_objects(protected(foreign))
    await swarm.ed.apply_objects(protected(foreign, compress={}))
    with pytest.raises(PermissionDenied, match="outside namespace 'a'"):
        await swarm.ed.apply_objects(protected({**foreign, "address": foreign["address"] + "x"}))
