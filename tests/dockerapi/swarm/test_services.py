"""The swarm routes against a real manager and agents, on virtual time."""

import asyncio
import base64
import json

import yaml

from swarmpy.dockerapi.swarm.networks import create_network, remove_network, services_on
from swarmpy.pb.specs_pb2 import NetworkSpec
from tests.dockerapi.swarm.api import Docker, service, simulated
from tests.kubernetes.apiserver.simulated import APPS, manifests
from tests.manager.tenants import tenants
from tests.support.operation_count import counting_lines

SHOP = {"com.docker.stack.namespace": "shop"}
DATA = base64.b64encode(b"hush").decode()


def container_of(spec):
    return spec["TaskTemplate"]["ContainerSpec"]


def auth(**fields):
    return [(b"x-registry-auth", base64.urlsafe_b64encode(json.dumps(fields).encode()))]


@simulated
async def test_the_written_spec_follows_native_updates_and_rollbacks(docker, api):
    await docker.create(service(container={"Env": ["B=1", "A=2"], "Init": False}))
    await api.swarm.run_for(5)
    first = await docker.spec("web")
    spec = (await api.client.scale("web", 3)).spec
    first["Mode"]["Replicated"]["Replicas"] = 3
    assert await docker.spec("web") == first
    spec.task.containers[0].image = "hello:2"
    await api.client.update_service("web", spec)
    await api.swarm.run_for(20)
    assert await docker.spec("web", "PreviousSpec") == first
    assert container_of(await docker.spec("web")) == container_of(first) | {"Image": "hello:2"}
    old = await docker.get("/tasks", filters={"desired-state": ["shutdown"]})
    assert {json.dumps(task["Spec"]["ContainerSpec"]) for task in old} == {
        json.dumps(container_of(first))
    }
    await api.client.rollback("web")
    assert await docker.spec("web") == first
    await api.client.restart("web")
    assert (await docker.spec("web"))["TaskTemplate"]["ForceUpdate"] == 1


@simulated
async def test_a_rollback_swaps_the_specs_with_their_scale(docker, api):
    await docker.create(service())
    first = await docker.spec("web")
    await docker.update("web", lambda spec: spec["Mode"]["Replicated"].update(Replicas=2))
    second = await docker.spec("web")
    for expected in ((first, second), (second, first)):
        assert await docker.update("web", rollback="previous") == (200, {"Warnings": None})
        await api.swarm.run_for(10)
        row = await docker.get("/services/web")
        assert (row["Spec"], row["PreviousSpec"]) == expected
        assert row["UpdateStatus"]["State"] == "rollback_completed"
    await docker.update("web")
    assert "UpdateStatus" not in await docker.get("/services/web")


@simulated
async def test_kubernetes_workloads_are_listed_and_keep_their_other_fields(docker, api):
    await api.apply_text(yaml.safe_dump_all(manifests("old").values()))
    await api.swarm.run_for(15)
    rows = [row for row in api.store.view.services if not row.cron_job_id]
    listed = await docker.get("/services", filters={"label": ["com.docker.stack.namespace=shop"]})
    assert {row.spec.name for row in rows} <= {row["Spec"]["Name"] for row in listed}
    for row in rows:
        assert await docker.update(row.id) == (200, {"Warnings": None})
        await api.swarm.run_for(2)
        assert api.store.view.services.get(row.id).spec.task == row.spec.task
    [deployment] = (await api("GET", f"{APPS}/deployments")).body["items"]

    def change(spec):
        spec["Mode"]["Replicated"]["Replicas"] = 3
        container_of(spec)["Image"] = "hello:9"

    name = f"shop_{deployment['metadata']['name']}"
    await docker.update(name, change)
    await api.swarm.run_for(15)
    [updated] = (await api("GET", f"{APPS}/deployments")).body["items"]
    deployment["spec"]["replicas"] = 3
    deployment["spec"]["template"]["spec"]["containers"][0]["image"] = "hello:9"
    assert updated["spec"] == deployment["spec"]
    assert await docker("DELETE", f"/services/{name}") == (200, None)
    await api.swarm.run_for(40)
    assert (await api("GET", f"{APPS}/deployments")).body["items"] == []


@simulated
async def test_a_stack_exists_while_it_has_objects(docker, api):
    async def stacks():
        await api.swarm.run_for(15)
        return [row.name for row in api.store.view.stacks]

    await create_network(api.client, {"Name": "shop_back", "Driver": "overlay", "Labels": SHOP})
    secret = await docker.create({"Name": "shop_key", "Data": DATA, "Labels": SHOP}, "secrets")
    file = {"SecretID": secret["ID"], "SecretName": "shop_key", "File": {"Name": "key"}}
    spec = service("shop_web", container={"Secrets": [file]}, Labels=SHOP)
    first = await docker.create(spec)
    assert await stacks() == ["shop"]
    await docker("DELETE", "/services/shop_web")
    assert await docker.get("/services") == []
    assert await docker.create(spec) != first
    await docker("DELETE", "/services/shop_web")
    assert await docker("DELETE", "/secrets/shop_key") == (204, None)
    assert await stacks() == ["shop"]
    await remove_network(api.client, "shop_back")
    assert await stacks() == []

    await docker.create(service("shop_web", Labels=SHOP))
    await api.swarm.run_for(5)
    await docker("DELETE", "/services/shop_web")
    await docker.create(service("shop_web", Labels=SHOP))  # waits for the stack's removal
    assert await stacks() == ["shop"]


@simulated
async def test_registry_credentials_become_a_login_and_are_never_returned(docker, api):
    spec = service(container={"Image": "registry.test/web:1"})
    await docker.create(spec, headers=auth(Username="me", Password="canary"))
    [login] = api.store.view.registry_credentials
    assert (login.registry, login.namespace) == ("registry.test/web", "default")
    assert (login.username, login.password) == ("me", b"canary")
    assert b"canary" not in api.store.view.services.resolve("web").SerializeToString()
    for headers in (
        auth(username="other", password="canary", serveraddress="elsewhere.test"),
        auth(identitytoken="canary"),
        [(b"x-registry-auth", b"canary")],
    ):
        _, body = await docker.update("web", headers=headers)
        assert ["X-Registry-Auth has no effect" in text for text in body["Warnings"]] == [True]
        assert "canary" not in str(body)
    assert await docker.update("web", headers=auth()) == (200, {"Warnings": None})
    assert list(api.store.view.registry_credentials) == [login]


@simulated
async def test_a_refused_request_keeps_the_registry_login(docker, api):
    def private(name, port=8081, container=None, **fields):
        ports = {"Ports": [{"TargetPort": 80, "PublishedPort": port}]}
        container = {"Image": "registry.test/web:1", **(container or {})}
        return service(name, container=container, EndpointSpec=ports, **fields)

    async def send(path, spec):
        version = (await docker.get("/services/web"))["Version"]["Index"]
        headers = auth(username=spec["Name"], password="new")
        status, _ = await docker("POST", f"/services/{path}", spec, headers, version=version)
        logins = {row.namespace: row.username for row in api.store.view.registry_credentials}
        assert logins.pop("") == "shared"
        return status, logins.get("shop", logins["default"])

    await api.client.login_registry("registry.test", "shared", "shared")
    await api.client.login_registry("registry.test/web", "old", "old", namespace="default")
    await docker.create(private("web"))
    await docker.create(private("db", 8080))
    await api.swarm.run_for(15)
    before = api.state()
    missing = {"Secrets": [{"SecretID": "x", "SecretName": "gone", "File": {"Name": "key"}}]}
    for path, spec, status in (
        ("create", private("web", 8082), 409),
        ("create", private("other", 8080), 400),
        ("create", private("other", 8082, missing), 400),
        ("create", private("shop_web", 8080, Labels=SHOP), 400),
        ("web/update", private("web", 8080), 400),
        ("web/update", private("web", container=missing), 400),
    ):
        assert await send(path, spec) == (status, "old"), spec
    assert api.state() == before
    assert await send("web/update", private("web", 8082)) == (200, "web")
    assert await send("create", private("other", 8083)) == (201, "other")
    assert await send("create", private("shop_web", 8084, Labels=SHOP)) == (201, "shop_web")


@simulated
async def test_a_refused_request_changes_nothing(docker, api):
    await docker.create(service())
    await api.swarm.run_for(15)
    before, version = api.state(), (await docker.get("/services/web"))["Version"]["Index"]
    bodies = [b"", b"{", b"[]", b"null", b"\xff", b"[" * 100_000, b'{"Labels": 1}']
    paths = ["/services/create", "/secrets/create", "/configs/create", "/swarm/update"]
    paths += ["/services/web/update", "/nodes/m1/update"]
    for path in paths:
        for body in bodies:
            status, reply = await docker("POST", path, body, version=version)
            assert (status, list(reply)) == (400, ["message"]), (path, body[:20])
    for spec in (
        service(Mode={"Replicated": {"Replicas": 1 << 40}}),
        service(container={"Dir": "relative", "Labels": {"a": "\ud800"}}),
        service(container={"StopGracePeriod": -1}),
        service(EndpointSpec={"Ports": [{"TargetPort": 70000}]}),
    ):
        for path in ("/services/create", "/services/web/update"):
            assert (await docker("POST", path, spec, version=version))[0] == 400
    assert api.state() == before


@simulated
async def test_volume_drivers_are_declared_only_with_their_service(docker, api):
    def mounting(name, volume, device):
        options = {"DriverConfig": {"Name": "local", "Options": {"device": device}}}
        mount = {"Type": "volume", "Source": volume, "Target": "/v", "VolumeOptions": options}
        return service(name, container={"Mounts": [mount], "Args": [name]})

    await docker.create(mounting("web", "data", ":/a"))
    assert (await docker("POST", "/services/create", mounting("web", "other", ":/a")))[0] == 409
    warning = (await docker.create(mounting("second", "data", ":/b")))["Warnings"][0]
    assert "exists with other settings" in warning
    await api.swarm.run_for(5)
    volumes = [(row.spec.name, dict(row.spec.options)) for row in api.store.view.volumes]
    assert volumes == [("data", {"device": ":/a"})]


@simulated
async def test_a_config_name_stands_for_its_newest_version(docker, api):
    first = await api.client.create_config("motd", b"old")
    second = await api.client.update_config("motd", b"hush")
    [listed] = await docker.get("/configs")
    assert (listed["ID"], listed["Spec"]) == (
        second.id,
        {"Name": "motd", "Labels": {}, "Data": DATA},
    )
    assert first.id != second.id
    assert await docker("DELETE", f"/configs/{second.id}") == (204, None)
    assert await api.client.configs() == []


@simulated
async def test_swarm_settings_are_applied_warned_about_or_refused(docker, api):
    async def update(spec, **query):
        version = (await docker.get("/swarm"))["Version"]["Index"]
        return await docker("POST", "/swarm/update", spec, version=version, **query)

    token = (await api.client.create_token()).token
    spec = {"Dispatcher": {"HeartbeatPeriod": 3 * 10**9}, "Raft": {"ElectionTick": 20}}
    _, body = await update(spec, rotateWorkerToken=1)
    assert body["Warnings"][0].startswith("Raft.ElectionTick has no effect")
    assert api.store.view.cluster.spec.heartbeat_s == 3
    assert token.id not in [row.id for row in await api.client.tokens()]
    assert (await update({"CAConfig": {"ExternalCAs": [{"URL": "https://ca.test"}]}}))[0] == 400


async def test_an_account_sees_and_changes_only_its_namespace():
    async with tenants() as swarm:
        ed, admin = Docker(swarm.ed), Docker(swarm.admin)
        assert [row["Spec"]["Name"] for row in await admin.get("/services")] == ["b_web"]
        await ed.create(service("a_web", Labels={"com.docker.stack.namespace": "a"}))
        assert [row["Spec"]["Name"] for row in await ed.get("/services")] == ["a_web"]
        assert (await ed("GET", "/services/b_web"))[0] == 404
        assert await ed.get("/secrets") == await ed.get("/configs") == []
        file = {"SecretName": "b_pw", "File": {"Name": "pw"}}
        for method, path, body in (
            (
                "POST",
                "/services/create",
                service("b_x", Labels={"com.docker.stack.namespace": "b"}),
            ),
            ("POST", "/services/create", service("outside")),
            ("GET", "/swarm/unlockkey", None),
            ("DELETE", "/nodes/w1", None),
        ):
            assert (await ed(method, path, body))[0] == 403, path
        assert not any("ManagerStatus" in node for node in await ed.get("/nodes"))
        status, _ = await ed.update("a_web", lambda spec: container_of(spec).update(Secrets=[file]))
        assert status == 403
        assert await ed("DELETE", "/services/a_web") == (200, None)


@simulated
async def test_a_stacks_configs_and_volumes_do_not_become_kubernetes_objects(docker, api):
    await docker.create({"Name": "shop_page", "Data": DATA, "Labels": SHOP}, "configs")
    options = {"Labels": {"a": "b"}}
    mount = {"Type": "volume", "Source": "shop_data", "Target": "/v", "VolumeOptions": options}
    await docker.create(service("shop_web", container={"Mounts": [mount]}, Labels=SHOP))
    await api.swarm.run_for(5)
    assert [row.kind for row in api.store.view.kubernetes_objects] == []
    await docker("DELETE", "/services/shop_web")
    await docker("DELETE", "/configs/shop_page")
    await api.swarm.run_for(15)
    assert list(api.store.view.stacks) == []
    assert [row.spec.name for row in api.store.view.volumes] == ["shop_data"]


@simulated
async def test_repeated_listings_show_every_change(docker, api):
    async def assert_current():
        """List during a change, and compare with a new server once it is complete."""
        for path in ("/services", "/tasks"):
            await docker.get(path)
        await api.swarm.run_for(30)
        for path in ("/services", "/tasks"):
            assert await docker.get(path) == await Docker(api.client).get(path)

    await docker.create(service())
    await docker.create(service("other"))
    await assert_current()
    await docker.update("web", lambda spec: container_of(spec).update(Image="hello:2"))
    await assert_current()
    await docker("DELETE", "/services/other")
    await assert_current()
    [row] = await docker.get("/services", status=1)
    assert container_of(row["Spec"])["Image"] == "hello:2"
    assert row["ServiceStatus"]["RunningTasks"] == 1


@simulated
async def test_a_verbose_inspection_lists_the_services_of_a_network(docker, api):
    network = await create_network(api.client, {"Name": "back", "Driver": "overlay"})
    await docker.create(service(task={"Networks": [{"Target": "back"}]}))
    await docker.create(service("other"))
    await api.swarm.run_for(10)
    [(name, found)] = (await services_on(api.client, network["Id"])).items()
    [virtual] = (await docker.get("/services/web"))["Endpoint"]["VirtualIPs"]
    [task] = await docker.get("/tasks", filters={"service": ["web"]})
    [address] = task["NetworksAttachments"][0]["Addresses"]
    assert (name, found["VIP"]) == ("web", virtual["Addr"].partition("/")[0])
    assert [one["EndpointIP"] for one in found["Tasks"]] == [address.partition("/")[0]]


@simulated
async def test_a_join_token_is_replaced_by_the_command_that_creates_one(docker, api):
    tokens = (await docker.get("/swarm"))["JoinTokens"]
    assert tokens == dict.fromkeys(("Worker", "Manager"), "NOT-A-TOKEN:run-swarmpy-token-create")


@simulated
async def test_only_a_service_with_networks_needs_a_read_before_it_is_created(docker, api):
    network = await api.client.create_network(NetworkSpec(name="net"))
    for name, networks in (("plain", []), ("attached", [{"Target": "net"}])):
        with counting_lines() as lines:
            await docker.create(service(name, task={"Networks": networks}))
        assert bool(lines["Watch.watch"]) == bool(networks)
    assert (await docker.spec("attached"))["TaskTemplate"]["Networks"] == [{"Target": network.id}]


@simulated
async def test_data_that_does_not_bind_its_tasks_is_announced(docker, api):
    mounts = [
        {"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {}},
        {"Type": "bind", "Source": "/srv/db", "Target": "/db"},
        {"Type": "bind", "Source": "/srv/conf", "Target": "/conf", "ReadOnly": True},
    ]
    several = {"Replicated": {"Replicas": 2}}
    created = await docker.create(service(container={"Mounts": mounts}, Labels=SHOP, Mode=several))
    assert "each node has a separate copy of data, /srv/db, so" in created["Warnings"][0]
    assert await docker.update("web") == (200, {"Warnings": None})
    _, body = await docker.update("web", lambda spec: container_of(spec).update(Image="hello:2"))
    assert body["Warnings"] == created["Warnings"]
    await asyncio.sleep(60)  # each step of the update changes the service's version
    pinned = {"Placement": {"Constraints": ["node.hostname == m1"]}}
    _, body = await docker.update("web", lambda spec: spec["TaskTemplate"].update(pinned))
    assert body == {"Warnings": None}


@simulated
async def test_a_label_accepts_a_risk_only_in_the_request_that_sets_it(docker, api):
    def change(source, label):
        def apply(spec):
            container_of(spec)["Mounts"][0]["Source"] = source
            spec["Labels"] = {"swarmpy.accept": label} if label else {}

        return docker.update("web", apply)

    mount = {"Type": "volume", "Source": "one", "Target": "/data"}
    await docker.create(service(container={"Mounts": [mount]}))
    await api.swarm.run_for(10)
    status, body = await change("two", "")
    assert (status, "swarmpy.accept=StartsEmpty:web" in body["message"]) == (400, True)
    assert container_of(await docker.spec("web"))["Mounts"] == [mount]
    assert "use StartsEmpty" in (await change("two", "DataHidden"))[1]["message"]
    assert (await change("two", "StartsEmpty:web"))[0] == 200
    await api.swarm.run_for(20)
    assert (await change("three", "StartsEmpty:web"))[0] == 400


@simulated
async def test_a_moved_tag_on_data_needs_a_label_that_lasts(docker, api):
    def change(tag, digit, labels):
        def apply(spec):
            container_of(spec)["Image"] = f"hello:{tag}@sha256:{digit * 64}"
            spec["Labels"] = labels

        return docker.update("web", apply)

    mount = {"Type": "volume", "Source": "one", "Target": "/data"}
    image = f"hello:1@sha256:{'1' * 64}"
    await docker.create(service(container={"Mounts": [mount], "Image": image}))
    status, body = await change("1", "2", {})
    assert (status, "swarmpy.accept=TagMoved:web" in body["message"]) == (400, True)
    assert (await change("2", "2", {}))[0] == 200
    for digit in "34":
        assert (await change("2", digit, {"swarmpy.accept": "TagMoved:web"}))[0] == 200
