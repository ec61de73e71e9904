"""An account with a role in namespace a manages that stack, and reaches nothing of namespace b."""

from contextlib import aclosing

import pytest
import yaml

from swarmpy.core.auth.pod_security import ENFORCE_LABEL
from swarmpy.core.model.file_versions import family_of
from swarmpy.core.model.kubernetes.claims import BOUND_LABEL, RECLAIM_LABEL
from swarmpy.errors import InUse, NotFound, PermissionDenied
from swarmpy.manager.auth.rules import NETWORKS_MAX
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import ListNodesRequest, ObjectName
from swarmpy.pb.images_pb2 import PushedImage
from swarmpy.pb.objects_pb2 import Event, RegistryCredential, Volume
from swarmpy.pb.specs_pb2 import NetworkSpec, StackSpec, VolumeSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.rpc.call_warnings import handled_by
from tests.manager.one_manager import put
from tests.manager.tenants import manifest, namespace, stack, tenants
from tests.manager.two_managers import control
from tests.support import builders

BIND = {"type": "none", "o": "bind", "device": "/"}


def compose(name="a", web=(), **sections):
    """Return the spec of a Compose file with the service web, and these additions."""
    services = {"web": {"image": "hello:1", **dict(web)}, **sections.pop("services", {})}
    text = yaml.safe_dump({"services": services, **sections})
    return load_stack_text(text, name=name, deployed={}).spec


def whole(name="a", image="hello:1"):
    """Return a stack with every kind of object that a Compose file can declare."""
    web = {
        "image": image,
        "secrets": ["key"],
        "configs": ["conf"],
        "volumes": ["db:/db"],
        "labels": {"traefik.http.routers.web.rule": f"Host(`www.{name}.example`)"},
        "expose": [80],
    }
    return compose(
        name,
        web,
        services={"nightly": {"image": image, "x-cron": "@daily"}},
        secrets={"key": {"content": "hush"}},
        configs={"conf": {"content": "text"}},
        volumes={"db": {}},
    )


def external(name):
    return {"it": {"external": True, "name": name}}


def names(rows):
    return sorted(row.spec.name for row in rows)


@pytest.fixture
async def swarm():
    async with tenants() as swarm:
        await swarm.admin.deploy(compose("c"))
        yield swarm


async def assert_denied(swarm, call, message):
    before = swarm.specs()
    with pytest.raises(PermissionDenied, match=message) as denied:
        await call
    assert swarm.specs() == before
    return denied.value


# --- a member's own stack


async def test_a_member_plans_deploys_updates_and_rolls_back(swarm):
    ed = swarm.ed
    assert not (await ed.resolve_stack_images(whole(), only_changed=True)).pushed
    planned = await ed.plan_stack(whole())
    kinds = {"service", "cron job", "network", "volume", "config", "secret", "route"}
    assert {change.kind for change in planned.changes} == kinds
    await ed.deploy(whole(), check_index=planned.index)
    await ed.deploy(whole(image="hello:2"))
    await ed.rollback_stack("a", 1)
    assert swarm.service("a_web").spec.task.containers[0].image == "hello:1"
    history = await ed.stack_revisions("a")
    assert [row.deployed_by for row in history] == ["system:serviceaccount:a:ed"] * 3
    assert (await ed.explain("a_web")).summary.startswith("a_web")
    assert names((await ed.stack("a")).services) == ["a_web"]


async def test_names_with_underscores_do_not_count_as_another_namespace(swarm):
    app = {
        "image": "hello",
        "secrets": ["db_pw"],
        "volumes": ["db_data:/x"],
        "networks": ["my_net"],
    }
    spec = compose(
        web={"depends_on": ["my_app"]},
        services={"my_app": app},
        secrets={"db_pw": {"content": "x"}},
        volumes={"db_data": {}},
        networks={"my_net": {}},
    )
    assert names((await swarm.ed.deploy(spec)).services) == ["a_my_app", "a_web"]
    await swarm.ed.create_volume(VolumeSpec(name="a_other_data"))
    await swarm.ed.remove_volume("a_other_data")


async def test_listings_have_only_the_objects_of_the_members_namespace(swarm):
    ed, view = swarm.ed, swarm.store.view
    await swarm.admin.deploy(whole("c"))
    await ed.deploy(whole())
    await swarm.admin.create_secret("a_of_the_cluster", b"x")
    services = [swarm.service(name) for name in ("a_web", "b_web", "c_web")]
    await put(
        swarm.store,
        tasks=[builders.task(f"t-{row.spec.name}", of=row, slot=1) for row in services],
        events=[
            *(Event(id=f"e-{row.spec.name}", object_id=row.id) for row in services),
            Event(id="e-deleted-task", object_id="gone", service_name="a_web"),
            *(Event(id=f"e-of-{name}", stack_id=view.stacks.resolve(name).id) for name in "ab"),
            Event(id="e-node", object_id="m1"),
        ],
        pushed_images=[PushedImage(id=name, namespace=name, name="x:1") for name in "ab"],
    )
    listed = await ed.services()
    assert (names(listed.services), len(listed.tallies)) == (["a_web"], 1)
    assert [row.stack.name for row in await ed.stacks()] == ["a"]
    assert [row.id for row in await ed.tasks()] == ["t-a_web"]
    [deployed] = [row.id for row in await swarm.admin.events("a") if row.reason == "StackDeployed"]
    own_events = {deployed, "e-a_web", "e-deleted-task", "e-of-a"}
    assert {row.id for row in await ed.events()} == own_events
    assert names(row.cron_job for row in await ed.cron_jobs()) == ["a_nightly"]
    assert names(row.volume for row in await ed.volumes()) == ["a_db"]
    assert [row.route.stack_id for row in await ed.routes()] == [view.stacks.resolve("a").id]
    assert list(map(family_of, await ed.secrets())) == ["a_key"]
    assert list(map(family_of, await ed.configs())) == ["a_conf"]
    assert names(await ed.networks()) == ["a_default", "pods"]
    assert await ed.load_balancers() == []
    assert [row.id for row in (await ed.pushed_images()).images] == ["a"]
    assert len((await swarm.admin.services()).services) == 3


async def test_a_network_is_visible_once_an_administrator_attaches_the_members_service(swarm):
    await swarm.admin.create_network(NetworkSpec(name="proxy"))
    assert "proxy" not in names(await swarm.ed.networks())
    spec = compose(web={"networks": ["it"]}, networks=external("proxy"))
    await assert_denied(swarm, swarm.ed.deploy(spec), "may not use networks 'proxy'")
    await swarm.admin.deploy(spec)
    assert "proxy" in names(await swarm.ed.networks())
    spec.services[0].task.containers[0].image = "hello:2"
    await swarm.ed.deploy(spec)


async def test_a_member_sees_no_labels_resources_or_versions_of_nodes(swarm):
    async with swarm.store.update() as tx:
        with tx.nodes.edit("w1") as node:
            node.spec.labels["rack"], node.description.engine = "7", "docker 28.5"
    nodes = {row.id: row for row in await swarm.ed.visible_nodes()}
    assert nodes["w1"].description.engine == "docker"
    assert not nodes["w1"].spec.labels
    assert not nodes["w1"].description.HasField("resources")
    assert not nodes["m1"].HasField("manager")


async def test_a_members_client_looks_for_managers_without_a_denial(swarm):
    account_id = swarm.store.view.accounts.resolve("a_ed").id
    async with swarm.managers.channel("m2", f"account:{account_id}") as channel:
        listed = await control(channel).ListNodes(ListNodesRequest(if_allowed=True))
    assert not listed.ByteSize()


async def test_a_member_removes_the_stack_and_the_namespace_stays(swarm):
    ed, view = swarm.ed, swarm.store.view
    await swarm.admin.apply_objects(namespace("a", {ENFORCE_LABEL: "baseline"}))
    await ed.deploy(whole())
    await ed.create_secret("a_token", b"x")
    await ed.create_volume(VolumeSpec(name="a_kept"))
    assert (await ed.remove_stack("a", volumes=True)).namespace_kept
    found = view.stacks.resolve("a")
    assert (found.removing, found.labels[ENFORCE_LABEL]) == (False, "baseline")
    service, cron_job = swarm.service("a_web"), view.cron_jobs.resolve("a_nightly")
    assert (service.removing, cron_job.removing) == (True, True)
    assert list(map(family_of, await ed.secrets())) == ["a_token"]
    assert (await ed.configs(), await ed.routes(), await ed.stack_revisions("a")) == ([], [], [])
    volumes = {row.volume.spec.name: row.volume.removing for row in await ed.volumes()}
    assert volumes == {"a_db": True, "a_kept": False}
    async with swarm.store.update() as tx:  # as the controllers do
        tx.services.delete(service.id)
        tx.cron_jobs.delete(cron_job.id)
    await ed.wait_gone(stacks=["a"])
    await ed.deploy(compose())
    assert (await swarm.admin.remove_stack("a")).namespace_kept
    assert list(map(family_of, await ed.secrets())) == ["a_token"]


async def test_a_member_and_an_administrator_remove_the_same_objects(swarm):
    await swarm.ed.deploy(compose())
    await swarm.ed.create_service(builders.service_spec("a_tool"))
    await swarm.ed.apply_objects(stack(services=[builders.service_spec("a_helm")]))
    for client in (swarm.ed, swarm.admin):
        assert (await client.remove_stack("a")).namespace_kept
        removed = [swarm.service(name).removing for name in ("a_web", "a_tool", "a_helm")]
        assert removed == [True, False, False]


async def test_what_a_member_creates_is_in_its_namespace_and_outlives_deployments(swarm):
    ed = swarm.ed
    await ed.create_secret("a_token", b"one")
    await ed.create_network(NetworkSpec(name="a_net"))
    await ed.create_service(builders.service_spec("a_tool"))
    await ed.deploy(compose())
    web = {"secrets": ["it"], "networks": ["it"]}
    response = await ed.deploy(
        compose(web=web, secrets=external("a_token"), networks=external("a_net"))
    )
    assert names(response.services) == ["a_web"]
    rotated = await ed.update_secret("a_token", b"two")
    await ed.deploy(compose())
    assert (await ed.secret("a_token")).id == rotated.id
    assert not swarm.service("a_tool").removing
    assert swarm.service("a_tool").stack_id == rotated.stack_id == swarm.service("a_web").stack_id
    await ed.deploy(whole())
    with pytest.raises(InUse, match="belongs to a stack"):
        await ed.update_secret("a_key", b"two")


async def test_an_administrator_creates_a_secret_for_the_members_of_a_stack(swarm):
    await swarm.admin.create_secret("token", b"one", stack="a")
    await swarm.ed.deploy(compose(web={"secrets": ["it"]}, secrets=external("a_token")))
    await swarm.admin.apply_objects(stack(secrets=[{"name": "a_token", "data": b"two"}]))
    rotated = await swarm.admin.update_secret("token", b"three", stack="a")
    assert (family_of(rotated), rotated.number, rotated.standalone) == ("a_token", 3, True)
    with pytest.raises(NotFound, match="does not start with that of a stack"):
        await swarm.admin.create_config("x", b"one", stack="missing")


async def test_a_member_declares_the_volume_that_its_service_has_mounted_undeclared(swarm):
    rows = [Volume(id=name, spec=VolumeSpec(name=name), implicit=True) for name in ("a_db", "b_db")]
    await put(swarm.store, volumes=rows)
    assert names(row.volume for row in await swarm.ed.volumes()) == ["a_db"]
    await swarm.ed.deploy(whole())
    assert swarm.store.view.volumes.get("a_db").stack_id == swarm.service("a_web").stack_id


async def test_a_members_first_pod_creates_the_pod_network():
    async with tenants() as swarm:
        async with swarm.store.update() as tx:
            tx.networks.delete(swarm.store.view.networks.resolve("pods").id)
        pod = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "p", "namespace": "a"}}
        request = manifest({**pod, "spec": {"containers": [{"name": "c", "image": "hello"}]}})
        subnet, request.networks[0].subnet = request.networks[0].subnet, "192.0.2.0/24"
        await assert_denied(swarm, swarm.ed.apply_objects(request), "create networks 'pods'")
        request.networks[0].subnet = subnet
        await swarm.ed.apply_objects(request)
        assert names(swarm.store.view.networks) == ["pods"]


# --- other namespaces and the nodes

ROUTED = {"expose": [80], "labels": {"traefik.http.routers.x.rule": "Host(`b.test`)"}}
OUTSIDE = {
    "stack": (compose("b"), "create deployments in namespace 'b'"),
    "new stack": (compose("new"), "create namespaces 'new'"),
    "nested stack": (compose("a_x"), "create namespaces 'a_x'"),
    "secret": (compose(web={"secrets": ["it"]}, secrets=external("b_pw")), "get secrets 'pw'"),
    "missing secret": (
        compose(web={"secrets": ["it"]}, secrets=external("b_none")),
        "get secrets 'none'",
    ),
    "config": (compose(web={"configs": ["it"]}, configs=external("b_cfg")), "get configmaps"),
    "volume": (
        compose(web={"volumes": ["it:/x"]}, volumes=external("b_data")),
        "update persistentvolumeclaims 'data'",
    ),
    "network": (
        compose(web={"networks": ["it"]}, networks=external("c_default")),
        "use networks 'default' in namespace 'c'",
    ),
    "volume name": (
        compose(web={"volumes": ["it:/x"]}, volumes={"it": {"name": "future_data"}}),
        "'future_data' is outside namespace 'a'",
    ),
    "network name": (
        compose(web={"networks": ["it"]}, networks={"it": {"name": "b_default"}}),
        "'b_default' is outside namespace 'a'",
    ),
    "secret name": (
        compose(web={"secrets": ["it"]}, secrets={"it": {"name": "b_pw", "content": "x"}}),
        "'b_pw' is outside namespace 'a'",
    ),
    "subnet": (
        compose(networks={"default": {"ipam": {"config": [{"subnet": "192.0.2.0/24"}]}}}),
        "use subnets '192.0.2.0/24'",
    ),
    "port": (compose(web={"ports": ["8080:80"]}), "in use by namespace 'b'"),
    "host": (compose(web=ROUTED), "conflicts with namespace 'b'"),
    "privileged": (compose(web={"privileged": True}), "violates PodSecurity"),
    "bind mount": (compose(web={"volumes": ["/:/host"]}), "host path /"),
    "host network": (compose(web={"network_mode": "host"}), "host network"),
    "unused host network": (
        StackSpec(name="a", networks=[NetworkSpec(name="a_net", driver="host")]),
        "host network",
    ),
    "volume options": (
        compose(web={"volumes": ["it:/x"]}, volumes={"it": {"driver_opts": BIND}}),
        "mount a host path",
    ),
    "role binding": (
        StackSpec(name="a", role_bindings=[{"name": "a_me", "role": "cluster-admin"}]),
        "requires cluster-admin",
    ),
    "too many networks": (
        StackSpec(name="a", networks=[{"name": f"a_{n}"} for n in range(NETWORKS_MAX + 1)]),
        f"more than {NETWORKS_MAX} networks",
    ),
}


async def test_a_file_cannot_reach_outside_the_namespace(swarm):
    await swarm.admin.apply_objects(namespace("a", {ENFORCE_LABEL: "baseline"}))
    for spec, message in OUTSIDE.values():
        await assert_denied(swarm, swarm.ed.plan_stack(spec), message)
        await assert_denied(swarm, swarm.ed.deploy(spec), message)


async def test_a_rollback_is_admitted_like_the_file_of_its_revision(swarm):
    for case in ("secret", "privileged"):
        await swarm.admin.deploy(OUTSIDE[case][0])
    plain, bound = compose(), compose()
    plain.ClearField("source")
    bound.role_bindings.extend(OUTSIDE["role binding"][0].role_bindings)
    await swarm.admin.deploy(bound)
    await assert_denied(swarm, swarm.ed.deploy(plain), "requires cluster-admin")  # it removes that
    await swarm.admin.deploy(plain)
    await swarm.admin.apply_objects(namespace("a", {ENFORCE_LABEL: "baseline"}))
    for number, case in enumerate(("secret", "privileged", "role binding"), 1):
        await assert_denied(swarm, swarm.ed.rollback_stack("a", number), OUTSIDE[case][1])


async def test_an_object_that_an_administrator_has_named_can_be_deployed_again(swarm):
    spec = compose(web={"volumes": ["it:/x"]}, volumes={"it": {"name": "legacy"}})
    await swarm.admin.deploy(spec)
    spec.services[0].task.containers[0].image = "hello:2"
    assert "updated" in {change.action for change in (await swarm.ed.deploy(spec)).changes}


async def test_a_volume_cannot_get_a_host_path_after_its_creation(swarm):
    await swarm.admin.apply_objects(namespace("a", {ENFORCE_LABEL: "baseline"}))
    await swarm.ed.deploy(StackSpec(name="a", volumes=[VolumeSpec(name="a_v")]))
    bound = VolumeSpec(name="a_v", options=BIND, labels={BOUND_LABEL: "x"})
    await assert_denied(swarm, swarm.ed.deploy(StackSpec(name="a", volumes=[bound])), "host path")


async def test_a_member_cannot_delete_retained_data(swarm):
    retained = VolumeSpec(name="a_v", labels={BOUND_LABEL: "pv", RECLAIM_LABEL: "Retain"})
    await swarm.admin.apply_objects(stack(volumes=[retained]))
    for call in (swarm.ed.remove_volume("a_v"), swarm.ed.remove_stack("a", volumes=True)):
        await assert_denied(swarm, call, "delete persistentvolumes 'pv'")


async def test_a_new_object_needs_the_prefix_of_the_members_namespace(swarm):
    error = await assert_denied(swarm, swarm.ed.create_secret("pw", b"x"), "outside any namespace")
    assert "NAMESPACE_pw" in error.remedy
    await assert_denied(swarm, swarm.ed.create_secret("future_pw", b"x"), "outside any namespace")
    await swarm.admin.deploy(compose("a_x"))
    await assert_denied(swarm, swarm.ed.create_secret("a_x_pw", b"x"), "in namespace 'a_x'")
    spec = builders.service_spec("a_tool")
    spec.task.containers[0].secrets.add(name="b_none", target="/pw")
    await assert_denied(swarm, swarm.ed.create_service(spec), "get secrets 'none'")


async def test_a_member_of_default_cannot_change_what_all_namespaces_share(swarm):
    await swarm.bind("edit", "default")
    await swarm.admin.create_network(NetworkSpec(name="proxy"))
    await swarm.admin.create_secret("shared", b"x")
    await assert_denied(swarm, swarm.ed.remove_network("proxy"), "in every namespace")
    await assert_denied(swarm, swarm.ed.update_secret("shared", b"y"), "in every namespace")


async def test_a_registry_login_needs_the_permission_to_use_it(swarm):
    await put(swarm.store, registry_credentials=[RegistryCredential(id="r", registry="r.test")])
    rule = {"verbs": ["*"], "groups": ["*"], "resources": ["deployments"]}
    await swarm.admin.apply_objects(stack("b", roles=[{"name": "b_r", "rules": [rule]}]))
    await swarm.bind("b_r", "b")
    await swarm.ed.resolve_images(["r.test/app"], namespace="a")
    lookup = swarm.ed.resolve_images(["r.test/app"], namespace="b")
    await assert_denied(swarm, lookup, "use registrycredentials 'r.test'")
    await assert_denied(swarm, swarm.ed.resolve_images(["x"], namespace="c"), "namespace 'c'")


# --- hints and streams


async def test_a_hint_names_the_smallest_role_that_suffices(swarm):
    ed = swarm.ed
    for call, remedy in (
        (lambda: ed.services(stack="b"), "ask for the role view in namespace 'b', or for one with"),
        (lambda: ed.deploy(compose("b")), "ask for the role edit in namespace 'b'"),
        (lambda: ed.scale("b_web", 2), "ask for the role edit in namespace 'b', or for one with"),
        (lambda: ed.deploy(compose("new")), "check the name, or ask a cluster administrator"),
        (ed.disk_usage, "ask a cluster administrator for a role in every namespace with the rule"),
        (ed.tokens, "ask a cluster administrator to do it"),
    ):
        error = await assert_denied(swarm, call(), "may not")
        assert error.remedy.startswith(remedy)
        assert "*" not in error.remedy


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["logs", "watch", "unscoped watch"])
async def test_removing_the_role_binding_ends_a_stream(swarm, kind):
    await swarm.ed.deploy(compose())
    task = builders.task("t", of=swarm.service("a_web"), slot=1)
    task.node_id, task.status.state = "w1", TASK_STATE_RUNNING
    await put(swarm.store, tasks=[task])  # its node is not connected, which the logs report
    read = AccessQuestion(verb="list", resource="pods", namespace="a")
    if kind != "unscoped watch":
        await swarm.bind("view", "b")
    stream = {
        "logs": lambda: swarm.ed.logs("a_web", follow=True),
        "watch": lambda: swarm.ed.watch(["tasks"], reads=[read]),
        "unscoped watch": lambda: swarm.ed.watch(["tasks"]),
    }[kind]()
    async with aclosing(stream):
        await anext(stream)
        await swarm.admin.delete_objects([ObjectName(kind="role binding", name="a_ed")])
        with pytest.raises(PermissionDenied, match=r"in namespace 'a'|no longer has a role"):
            await anext(stream)


async def test_retained_logs_need_the_permission_for_live_logs(swarm):
    async def read(stream):
        return [response async for response in stream]

    ed = swarm.ed
    await ed.deploy(whole())
    await swarm.admin.deploy(whole("c"))
    await read(ed.stack_logs("a", retained=True))
    await read(ed.logs("a_nightly", retained=True))
    for stream in (
        ed.stack_logs("c", retained=True),
        ed.stack_logs("c", "web", retained=True),
        ed.stack_logs(swarm.service("c_web").stack_id, retained=True),
        ed.stack_logs("missing", retained=True),
        ed.logs("c_web", retained=True),
        ed.logs("c_nightly", retained=True),
    ):
        await assert_denied(swarm, read(stream), "may not")

    rule = {"verbs": ["get"], "groups": [""], "resources": ["pods/log"], "names": ["web"]}
    binding = {"name": "c_web", "role": "c_web", "users": ["system:serviceaccount:a:ed"]}
    role = {"name": "c_web", "rules": [rule]}
    await swarm.admin.apply_objects(stack("c", roles=[role], role_bindings=[binding]))
    await read(ed.stack_logs("c", "web", retained=True))
    for services in ((), ("web", "nightly")):
        await assert_denied(swarm, read(ed.stack_logs("c", *services, retained=True)), "may not")


async def test_a_shared_host_warning_names_only_a_stack_that_the_member_may_see(swarm):
    web = {"x-swarmpy": {"ingress": {"host": "both.example", "port": 80}}}
    for name in "ab":
        await swarm.admin.deploy(compose(name, web))
    found = []
    with handled_by(found.append):
        await swarm.admin.plan_stack(compose("a", web))
        await swarm.ed.plan_stack(compose("a", web))
    owners = [text.partition(" also serves")[0] for text in found if "both.example" in text]
    assert owners == ["stack b", "another stack"]
