"""Every RPC of the control API has a client method, and raises swarmpy's error classes."""

import io
import json
import time

import pytest

from swarmpy.client.client import Client
from swarmpy.errors import (
    AlreadyExists,
    Conflict,
    InvalidInput,
    NotFound,
    StorageCorrupt,
    Unavailable,
    WrongState,
)
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import DESCRIPTOR, ApplyObjectsRequest, ObjectName, ProxyRequest
from swarmpy.pb.git_pb2 import GitSecrets, GitSourceSpec
from swarmpy.pb.objects_pb2 import CANARY_STATE_PROMOTED, PodMetadata
from swarmpy.pb.reboot_pb2 import REBOOT_PHASE_PREPARING, AdvanceRebootRequest
from swarmpy.pb.specs_pb2 import (
    VOLUME_SCOPE_PINNED,
    ClusterSpec,
    ConfigSpec,
    LoadBalancerSpec,
    NetworkSpec,
    SecretSpec,
    StackSpec,
    VolumeSpec,
)
from swarmpy.pb.sso_pb2 import SsoSettings
from swarmpy.pb.storage_pb2 import StoredImage
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    MOUNT_TYPE_VOLUME,
    NODE_ROLE_MANAGER,
)
from swarmpy.pb.volume_move_pb2 import MOVE_PHASE_CANCELLED, MOVE_PHASE_COMPLETED
from swarmpy.security.invitations import Invitation
from swarmpy.security.operator_keys import UNLOCK_KEY
from tests.client.served import Endpoint, ServedSwarm, served, with_docker
from tests.client.specs import nightly, web
from tests.client.test_remote import advertise, install_authority, issue
from tests.support.fakes.clock import EPOCH_S
from tests.support.fakes.ingress import FakeIngress
from tests.support.fakes.sender import Inbox
from tests.support.images import SampleImage, install_docker

METHODS = {method.name for method in DESCRIPTOR.services_by_name["Control"].methods}
CLAIMED: set[str] = set()


def calls(names: str):
    """Declare RPCs that a test calls. It fails if it does not."""
    CLAIMED.update(names.split())

    def decorate(test):
        test.claimed = set(names.split())
        return pytest.mark.usefixtures("_check_claimed")(test)

    return decorate


@pytest.fixture
def _check_claimed(request: pytest.FixtureRequest, endpoint: Endpoint):
    yield
    assert request.function.claimed - set(endpoint.calls) == set()


@pytest.fixture
def swarm(tmp_path):
    def prepare(simulation):
        with_docker(simulation)
        for host in simulation.hosts.values():
            host.ingress = FakeIngress()
            host.clock.skew_s = time.time() - EPOCH_S  # TLS checks certificates at the real time

    with served(prepare) as swarm:
        swarm.accept_images(tmp_path)
        yield swarm


def test_every_rpc_of_the_control_api_is_called_by_a_test() -> None:
    # The SDK makes the first call by itself; see tests/manager/test_version_gate.py.
    # `test_users` makes the second with an invitation, on a connection of its own.
    # Only the CLI makes the third; see tests/cli/test_guard.py.
    assert METHODS - {"GetCapabilities", "AcceptInvitation", "ListEffects"} == CLAIMED


@calls("GetCluster UpdateCluster GetUnlockKey RotateUnlockKey RotateCa GetHealth GetBackup")
async def test_the_cluster(client: Client, swarm: ServedSwarm) -> None:
    install_authority(swarm)
    assert (await client.cluster()).id == swarm.cluster.id
    key = UNLOCK_KEY.format(bytes(range(32)))
    await client.update_cluster(autolock=True, unlock_key=key)
    assert await client.unlock_key() == key
    assert await client.rotate_unlock_key() == UNLOCK_KEY.format(swarm.cluster.unlock_key) != key
    assert (await client.health()).totals.nodes == 2
    assert (await client.backup()).index in range(1, swarm.store.index + 1)
    await client.rotate_ca()
    assert (await client.rotate_ca(pause=True)).ca_rotation.paused


@calls("CreateToken ListTokens RevokeToken")
async def test_join_tokens(client: Client) -> None:
    token = await client.create_token(NODE_ROLE_MANAGER, ttl_s=60, uses=3)
    assert [(item.role, item.uses_left) for item in await client.tokens()] == [
        (NODE_ROLE_MANAGER, 3)
    ]
    await client.revoke_token(token.token.id)
    assert await client.tokens() == []


@calls("AdvanceReboot")
async def test_a_planned_reboot_begins_and_ends(client: Client) -> None:
    begin = AdvanceRebootRequest(node="w1", phase=REBOOT_PHASE_PREPARING, boot_id="a", timeout_s=60)
    await client.advance_reboot(begin)
    assert (await client.node("w1")).reboot.boot_id == "a"
    await client.advance_reboot(AdvanceRebootRequest(node="w1"))
    assert not (await client.node("w1")).reboot.phase


@calls("ListNodes GetNode UpdateNode Rebalance RemoveNode ExplainNetwork ListEvents NodeWhatIf")
async def test_nodes(client: Client, swarm: ServedSwarm) -> None:
    assert {event.reason for event in await client.events()} == {"NodeReady"}
    assert (await client.explain_network()).silent_ids == []
    assert (await client.node_what_if("w1")).commands == ["swarmpy node rm --force w1"]
    await client.update_node("w1", availability=AVAILABILITY_DRAIN)
    assert (await client.node("w1")).spec.availability == AVAILABILITY_DRAIN
    await client.create_service(web(replicas=2))
    await client.update_node("w1", availability=AVAILABILITY_ACTIVE)
    assert [move.to_node_id for move in await client.rebalance()] == ["w1"]
    start_ms = int(time.time() + 3600) * 1000
    maintained = await client.maintain_node("w1", start_ms, start_ms + 60_000)
    assert maintained.spec.maintenance.ends_at_ms == start_ms + 60_000
    swarm.call(swarm.simulation.crash, "w1")
    await client.remove_node("w1", force=True)
    assert [node.id for node in (await client.nodes()).nodes] == ["m1"]


@calls("ListPools RemovePool")
async def test_pools(client: Client, swarm: ServedSwarm) -> None:
    swarm.simulation.hosts["w1"].runtime.volume_snapshots.ensure("gone")
    [pool] = (await client.pools()).pools
    assert (pool.name, pool.hostname, pool.orphaned) == ("gone.1", "w1", True)
    assert await client.remove_pool("gone.1", node="w1") == pool
    assert not (await client.pools(["w1"])).pools


@calls("PushImage ListPushedImages ResolveImages RemovePushedImage GetDiskUsage PruneNodes")
async def test_images(client: Client, swarm: ServedSwarm, tmp_path, monkeypatch) -> None:
    unused = StoredImage(id="old", names=["old:1"], size_bytes=1000, pulled=True, unused_s=3600)
    swarm.simulation.hosts["w1"].runtime.images["old"] = unused
    assert [node.images.count for node in await client.disk_usage(["w1"])] == [1]
    [pruned] = await client.prune(["w1"])
    assert (pruned.images, pruned.reclaimed_bytes) == (["old:1"], 1000)
    image = SampleImage(b"layer")
    install_docker(tmp_path, monkeypatch, image)
    assert (await client.push_image("app:1")).image.content_id == image.content_id
    assert [item.name for item in (await client.pushed_images()).images] == ["app:1"]
    resolved = await client.resolve_images(["app:1"], namespace="default")
    assert resolved.digests == {"app:1": image.content_id}
    assert len(await client.remove_pushed_image("app:1")) == 1
    assert not (await client.pushed_images()).images


@calls("CreateService UpdateService ListRevisions RollbackService PauseService ResumeService")
async def test_updates_of_a_service(client: Client) -> None:
    service = await client.create_service(web())
    await client.update_service(
        "web", web(log="new"), version=(await client.service("web")).version
    )
    assert [item.number for item in await client.revisions("web")] == [1, 2]
    assert (await client.rollback("web")).spec.task == service.spec.task
    assert (await client.pause("web")).paused
    assert not (await client.resume("web")).paused


@calls("SetStopped")
async def test_a_stop_and_a_start(client: Client) -> None:
    await client.create_service(web())
    assert [row.stopped for row in (await client.stop_services("web")).services] == [True]
    assert [row.stopped for row in (await client.start_services("web")).services] == [False]


@calls("PromoteService")
async def test_a_canary(client: Client) -> None:
    await client.create_service(web())
    spec = web(log="new")
    spec.update.canary.duration_s = 3600
    spec.update.canary.percent = 50
    await client.update_service("web", spec)
    assert (await client.promote("web")).rollout.canary.state == CANARY_STATE_PROMOTED


@calls("RestartService ScaleService ListServices GetService RemoveService GetMetricHistory")
async def test_a_service(client: Client, swarm: ServedSwarm) -> None:
    service = await client.create_service(web())
    assert (await client.restart("web")).spec.task.force_update == 1
    assert (await client.scale("web", 1)).spec.replicated.replicas == 1
    assert [item.id for item in (await client.services()).services] == [service.id]
    assert (await client.service("web")).id == service.id
    swarm.run_for(60)
    history = await client.metric_history(service="web")
    assert {series.service_id for series in history.series} == {service.id}
    await client.remove_service("web")
    assert not swarm.rows("services")


@calls("ListTasks GetTask Explain UpdateTask RemoveTask MeasureTasks")
async def test_tasks(client: Client) -> None:
    service = await client.create_service(web(replicas=1))
    [task] = await client.tasks(service="web")
    assert (await client.task("web.1")).service_id == service.id
    assert "1 of 1" in (await client.explain("web")).summary
    relabeled = PodMetadata(labels={"set": {"role": "primary"}})
    assert (await client.update_task("web.1", relabeled)).metadata == relabeled
    assert list(await client.measure_tasks()) != []
    await client.remove_task("web.1")
    assert task.id not in [item.id for item in await client.tasks(service="web")]


@calls("Logs Exec RunTask Watch PortForward Proxy")
async def test_streams(client: Client, swarm: ServedSwarm) -> None:
    async def nothing():
        yield b""

    await client.create_service(web(replicas=1, log="hello", exit_after_s=3600))
    assert [line.data async for item in client.logs("web") for line in item.lines] == [b"hello"]
    *_, last = [item async for item in client.exec("web.1", ["sh", "-c", "exit 3"])]
    assert (last.exited, last.exit_code) == (True, 3)
    async for changes in client.watch(["tasks"]):
        assert [row.id for row in changes.rows] == [swarm.only("tasks").id]
        break
    # tests/cli/kubectl/test_port_forward.py has a task that listens.
    with pytest.raises(Unavailable, match="does not declare port 80"):
        await anext(client.port_forward("web.1", 80, nothing()))
    with pytest.raises(Unavailable, match="no endpoints"):
        await anext(client.proxy(ProxyRequest(namespace="default", is_service=True, name="web")))
    await client.create_service(web("once", replicas=0, log="done", exit_after_s=0.1))
    outputs = [item.output async for item in client.run_task("once")]
    assert (b"".join(item.stdout for item in outputs), outputs[-1].exited) == (b"done\n", True)


@calls("CreateCronJob UpdateCronJob RunCronJob ListCronJobs GetCronJob RemoveCronJob")
async def test_cron_jobs(client: Client) -> None:
    spec = nightly()
    await client.create_cron_job(spec)
    spec.suspend = True
    version = (await client.cron_job("nightly")).summary.cron_job.version
    assert (await client.update_cron_job("nightly", spec, version=version)).spec.suspend
    run = await client.run_cron_job("nightly")
    assert [item.active for item in await client.cron_jobs()] == [1]
    assert [item.id for item in (await client.cron_job("nightly")).runs] == [run.id]
    await client.remove_cron_job("nightly")
    assert await client.cron_jobs() == []


@calls("CreateConfig BatchCreateConfigs UpdateConfig GetConfig ListConfigs RemoveConfig")
async def test_configs(client: Client, swarm: ServedSwarm) -> None:
    await client.create_config("motd", b"hello", labels={"a": "b"})
    await client.update_config("motd", b"again")
    assert (await client.config("motd")).spec.data == b"again"
    await client.remove_config("motd")
    ids = await client.create_configs(ConfigSpec(name=name, data=b"x") for name in "ab")
    assert ids == [swarm.find("configs", name).id for name in "ab"]
    assert sorted(item.spec.name for item in await client.configs()) == ["a", "b"]


@calls(
    "CreateSecret BatchCreateSecrets UpdateSecret GetSecret ListSecrets RemoveSecret RelabelFile"
)
async def test_secrets_are_stored_but_never_returned(client: Client, swarm: ServedSwarm) -> None:
    await client.create_secret("key", b"hush")
    await client.update_secret("key", entries={"a": b"hush"})
    assert not (await client.secret("key")).spec.entries
    await client.relabel_file(await client.secret("key"), {"tier": "db"})
    assert (await client.secret("key")).spec.labels == {"tier": "db"}
    await client.remove_secret("key")
    ids = await client.create_secrets([SecretSpec(name="c", data=b"hush")])
    assert (ids, swarm.only("secrets").spec.data) == ([swarm.only("secrets").id], b"hush")
    assert [item.spec.data for item in await client.secrets()] == [b""]


@calls("LoginRegistry ListRegistries LogoutRegistry")
async def test_registries(client: Client) -> None:
    await client.login_registry("registry.example", "me", "hush", verify=False)
    assert [(item.username, item.password) for item in await client.registries()] == [("me", b"")]
    await client.logout_registry("registry.example")
    assert await client.registries() == []


@calls("CreateNetwork ListNetworks RemoveNetwork")
async def test_networks(client: Client) -> None:
    await client.create_network(NetworkSpec(name="back", subnet="10.128.0.0/24"))
    assert [item.subnet for item in await client.networks()] == ["10.128.0.0/24"]
    await client.remove_network("back")
    assert await client.networks() == []


@calls("CreateLoadBalancer UpdateLoadBalancer ListLoadBalancers GetLoadBalancer RemoveLoadBalancer")
async def test_load_balancers(client: Client) -> None:
    service = web()
    service.task.labels["app"] = "web"
    await client.create_service(service)
    spec = LoadBalancerSpec(name="front", selector={"app": "other"}, ports=[{"port": 80}])
    balancer = await client.create_load_balancer(spec)
    spec.selector["app"] = "web"
    assert (await client.update_load_balancer(spec)).id == balancer.id
    assert [item.tasks_ready for item in await client.load_balancers()] == [2]
    assert (await client.load_balancer("front")).load_balancer.spec.selector == {"app": "web"}
    await client.remove_load_balancer("front")
    assert await client.load_balancers() == []


@calls("ListStackVariables ReadStackVariables UpdateStackVariables")
async def test_stack_variables(client: Client, swarm: ServedSwarm) -> None:
    assert (await client.update_stack_variables("shop", {"A": "$1", "B": ""})).created_stack
    assert [one.name for one in await client.stack_variables("shop")] == ["A", "B"]
    assert not (await client.update_stack_variables("shop", remove=["B"])).created_stack
    assert await client.read_stack_variables("shop") == {"A": "$1"}


@calls("FollowStack ListGitSources")
async def test_git_sources(client: Client, swarm: ServedSwarm) -> None:
    url = "https://git.example/shop.git"
    commit = swarm.simulation.world._git.push(
        url, "Add web", {"compose.yaml": "services: {web: {image: web}}"}
    )
    response = await client.follow_stack("shop", GitSourceSpec(url=url), GitSecrets(token="t0ken"))
    assert [row.spec.name for row in response.deployment.services] == ["shop_web"]
    [source] = await client.git_sources()
    assert [one.id for one in source.commits] == [commit]
    assert "t0ken" not in f"{response}{source}"
    await client.follow_stack("shop", action="stop")
    assert await client.git_sources("shop") == []


@calls("AddReceiver ListReceivers TestReceiver RemoveReceiver")
async def test_receivers(client: Client, swarm: ServedSwarm) -> None:
    inbox = swarm.simulation.world.inboxes["json://host"] = Inbox()
    added = await client.add_receiver("ops", "json://host", namespaces=["shop"])
    assert [item.id for item in await client.receivers()] == [added.receiver.id]
    before = len(inbox.messages)
    await client.test_receiver("ops")
    assert len(inbox.messages) == before + 1
    await client.remove_receiver("ops")
    assert await client.receivers() == []


async def create_data(client: Client, swarm: ServedSwarm, **spec) -> dict[str, bytes]:
    """Run the service db with the volume data on w1, and return the volume's files."""
    await client.update_node("m1", availability=AVAILABILITY_DRAIN)
    volume = await client.create_volume(VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED, **spec))
    service = web("db", replicas=1)
    service.task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    await client.create_service(service)
    await client.update_node("m1", availability=AVAILABILITY_ACTIVE)
    files = swarm.simulation.hosts["w1"].runtime.volume_data.files(volume.id)
    files["file"] = b"content"
    return files


@calls("CreateVolume ListVolumes GetVolume MoveVolume CancelVolumeMove ReattachVolume RemoveVolume")
async def test_volumes(client: Client, swarm: ServedSwarm) -> None:
    await create_data(client, swarm)
    assert [item.users for item in await client.volumes()] == [["db"]]
    assert (await client.move_volume("data", "m1")).phase == MOVE_PHASE_COMPLETED
    assert (await client.volume("data")).volume.node_ids == ["m1"]
    swarm.run_for(30)
    swarm.simulation.slow("m1", "w1", 1)
    await client.move_volume("data", "w1", wait=False)
    assert (await client.cancel_volume_move("data")).phase == MOVE_PHASE_CANCELLED
    swarm.call(swarm.simulation.heal)
    await client.remove_service("db")
    swarm.run_for(30)
    with swarm.edit("volumes", "data") as volume:
        volume.candidate_node_ids.append("w1")
    assert (await client.reattach_volume("data", "w1")).node_ids == ["w1"]
    await client.remove_volume("data")
    swarm.run_for(30)
    assert await client.volumes() == []


@calls("FailoverVolume PruneDivergedCopies")
async def test_a_standby_copy(client: Client, swarm: ServedSwarm) -> None:
    await create_data(client, swarm, standby={"interval_s": 10})
    swarm.run_for(30)
    assert (await client.failover_volume("data")).target_node_id == "m1"
    assert await client.prune_diverged_copies("data") == []


@calls("BackupVolume RestoreVolume")
async def test_volume_archives(client: Client, swarm: ServedSwarm) -> None:
    files, archive = await create_data(client, swarm), io.BytesIO()
    await client.remove_service("db")
    assert (await client.backup_volume("data", archive)).entries == 2  # with the directory
    files.clear()
    await client.restore_volume("data", io.BytesIO(archive.getvalue()))
    restored = swarm.simulation.hosts["w1"].runtime.volume_data.files(swarm.only("volumes").id)
    assert restored == {"file": b"content"}


async def test_a_volume_archive_that_was_damaged_in_transit_is_not_saved(
    client: Client, swarm: ServedSwarm, endpoint: Endpoint, tmp_path
) -> None:
    class Damaging:
        def __init__(self, context):
            self._context = context

        def __getattr__(self, name):
            return getattr(self._context, name)

        async def write(self, message):
            await self._context.write(message.replace(b"content", b"contest"))

    await create_data(client, swarm)
    await client.remove_service("db")
    endpoint.wrappers["BackupVolume"] = lambda handler, request, context: handler(
        request, Damaging(context)
    )
    (tmp_path / "backups").mkdir()
    with pytest.raises(StorageCorrupt, match="does not match its checksum"):
        await client.backup_volume("data", tmp_path / "backups" / "data.tar")
    assert list((tmp_path / "backups").iterdir()) == []


@calls(
    "AddRepository ListRepositories VerifyRepository SnapshotVolume ListVolumeSnapshots "
    "DownloadBackupOutput RestoreSnapshot CancelVolumeRestore RemoveRepository"
)
async def test_repositories(client: Client, swarm: ServedSwarm) -> None:
    await create_data(client, swarm)
    assert (await client.add_repository("offsite", "/backups", "hush")).initialized
    assert [item.id for item in await client.repositories()] == [
        (await client.check_repository()).id
    ]
    saved = await client.snapshot_volume("data")
    listed = (await client.volume_snapshots("data")).snapshots
    assert [item.id.startswith(saved.snapshot.id) for item in listed] == [True]
    with pytest.raises(NotFound, match="has files"):
        await client.download_backup_output("data", io.BytesIO())
    await client.remove_service("db")
    swarm.simulation.world.repositories["/backups"].transfer_s = 3600
    started = await client.restore_snapshot("data", wait=False, force=True)
    assert started.restore.id == swarm.only("volumes").restore.id != ""
    assert (await client.cancel_volume_restore("data")).id == started.id
    await client.remove_repository("offsite")
    assert await client.repositories() == []


@calls("BackupStack ListRestorePoints RestoreStack CancelStackRestore")
async def test_restore_points(client: Client, swarm: ServedSwarm) -> None:
    await client.add_repository("offsite", "/backups", "hush")
    spec = StackSpec(name="shop", services=[web("shop_web")])
    spec.volumes.add(name="shop_data", scope="VOLUME_SCOPE_PINNED")
    mounts = spec.services[0].task.containers[0].mounts
    mounts.add(type="MOUNT_TYPE_VOLUME", source="shop_data", target="/data")
    await client.deploy(spec)
    point = await client.backup_stack("shop")
    assert [member.key for member in point.members] == ["data"]
    assert [listed.id for listed in await client.restore_points("shop")] == [point.id]
    done = (await client.restore_stack("shop", force=True)).restore
    assert (done.point_id, bool(done.undo_point_id)) == (point.id, True)
    swarm.simulation.world.repositories["/backups"].transfer_s = 3600
    started = (await client.restore_stack("shop", force=True, wait=False)).restore
    assert (await client.cancel_stack_restore("shop")).id == started.id
    with pytest.raises(WrongState, match="cancelled"):
        await anext(client.follow_stack_restore("shop", started.id))


@calls("DeployStack ListStacks ListStackRevisions GetStack HandOverData RemoveStack")
async def test_stacks(client: Client) -> None:
    response = await client.deploy(StackSpec(name="shop", services=[web("shop_web")]))
    assert [(item.name, item.action) for item in response.changes] == [("shop_web", "created")]
    assert [item.tasks_running for item in await client.stacks()] == [2]
    assert [item.number for item in await client.stack_revisions("shop")] == [1]
    assert len((await client.stack("shop")).tasks) == 2
    assert not (await client.hand_over_data("shop")).volumes
    await client.remove_stack("shop")
    assert await client.stacks() == []


@calls("ListRoutes GetRoute GetIngress GetAccessLog ExplainUrl")
async def test_routes(client: Client) -> None:
    manifest = """
    services:
      web:
        image: demo
        expose: [80]
        labels: {traefik.http.routers.web.rule: "Host(`shop.example`)"}
        deploy: {replicas: 2}
    """
    await client.deploy(load_stack_text(manifest, name="shop", deployed={}).spec)
    assert [item.tasks_ready for item in await client.routes()] == [2]
    assert not (await client.route("shop_web")).troubles
    assert sorted(node.node_id for node in (await client.ingress()).nodes) == ["m1", "w1"]
    assert "shop_web" in (await client.explain_url("shop.example/cart")).summary
    [page] = [page async for page in client.ingress_logs("shop_web")]
    assert (sorted(page.cursors), page.warnings) == (["m1", "w1"], [])


@calls("ApplyObjects DeleteObjects WriteKubernetesObjects ConvertKubernetesObjects")
async def test_objects(client: Client, swarm: ServedSwarm) -> None:
    blog = StackSpec(name="blog", services=[web("blog_web")])
    applied = await client.apply_objects(ApplyObjectsRequest(stacks=[blog]))
    assert ("blog_web", "created") in [(item.name, item.action) for item in applied.changes]
    deleted = await client.delete_objects([ObjectName(kind="service", name="blog_web")])
    assert [change.action for change in deleted] == ["removed"]
    names = {"name": "motd", "namespace": "blog"}
    config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": names, "data": {"a": "b"}}
    write = {"kind": "ConfigMap", "json": json.dumps(config).encode(), **names}
    await client.write_kubernetes_objects([write])
    assert swarm.only("configs").spec.entries == {"a": b"b"}
    with pytest.raises(InvalidInput, match="ConfigMap is not a custom resource"):
        await client.convert_kubernetes_objects("ConfigMap", "v1", [write["json"]])


@calls(
    "CertifyAccount ListCredentials RevokeCredential CreateAccountToken CheckToken CheckAccess "
    "CheckSubjectAccess"
)
async def test_accounts(client: Client, swarm: ServedSwarm) -> None:
    install_authority(swarm)
    blog = StackSpec(name="blog", accounts=[{"name": "blog_writer"}])
    await client.apply_objects(ApplyObjectsRequest(stacks=[blog]))
    assert (await client.certify_account("blog:writer")).pem.count(b"BEGIN CERTIFICATE") == 2
    [listed] = await client.credentials("blog:writer")
    assert (await client.revoke_credential(listed.credential.id)).credential.revoked_at_ms
    token = (await client.create_account_token("blog", "writer", audiences=["vault"])).token
    assert (await client.check_token(token, ["vault"])).audiences == ["vault"]
    assert (await client.check_access()).allowed
    question = AccessQuestion(verb="delete", resource="pods", namespace="blog")
    assert not (await client.check_subject_access("ed", [], question)).allowed


@calls("AddUser ListUsers RemoveUser")
async def test_users(client: Client, swarm: ServedSwarm) -> None:
    authority = install_authority(swarm)
    with swarm.listening(issue(authority, "m1")) as remote:
        advertise(swarm, m1=remote.address)
        added = await client.add_user("alice", "blog", role="edit")
        assert added.user.roles == ["edit"]
        identity = Invitation.parse(added.invitation).identity
        async with await Client.connect(remote.address, identity=identity) as invited:
            assert (await invited.accept_invitation()).identity.cluster_id == swarm.cluster.id
    assert [user.name for user in await client.users("blog")] == ["alice"]
    await client.remove_user("alice", "blog")
    assert await client.users("blog") == []


@calls("SetSso GetSso RemoveSso")
async def test_single_sign_on(client: Client, monkeypatch) -> None:
    async def accept_provider(_settings):
        """tests/manager/auth/test_sso.py uses a real provider."""

    monkeypatch.setattr("swarmpy.manager.api.access.sso.check_provider", accept_provider)
    await client.set_sso(SsoSettings(issuer="https://127.0.0.1:1", client_id="swarm"))
    assert (await client.sso()).settings.client_id == "swarm"
    await client.remove_sso()
    assert not (await client.sso()).HasField("settings")


@calls("CreateDashboardLink RevokeDashboardTicket")
async def test_dashboard_links(client: Client, swarm: ServedSwarm) -> None:
    await client.update_cluster(ClusterSpec(dashboard={"enabled": True}))
    [url] = (await client.create_dashboard_link()).urls
    await client.revoke_dashboard_ticket(url.partition("code=")[2])
    assert len(swarm.cluster.dashboard_tickets.revoked) == 1


@calls("ListAuditEntries")
async def test_a_manager_without_an_audit_log_has_no_entries(client: Client) -> None:
    listed = await client.audit_entries()
    assert (listed.entries, listed.warnings) == ([], [])


async def test_an_error_keeps_its_class_on_the_client(client: Client) -> None:
    with pytest.raises(NotFound, match="no service is named 'nothing'") as caught:
        await client.service("nothing")
    assert caught.value.remedy == "swarmpy service ls"


async def test_a_duplicate_service_name_raises_already_exists(client: Client) -> None:
    await client.create_service(web())
    with pytest.raises(AlreadyExists):
        await client.create_service(web())


async def test_an_update_from_a_stale_version_is_a_conflict(client: Client) -> None:
    service = await client.create_service(web())
    await client.scale("web", 5)
    with pytest.raises(Conflict):
        await client.update_service("web", web(), version=service.version)


async def test_exec_sends_stdin_and_returns_output(client: Client) -> None:
    await client.create_service(web(replicas=1))
    stdout = b""
    async for output in client.exec("web.1", ["cat"], stdin=b"hello"):
        stdout += output.stdout
    assert stdout == b"hello"
    assert output.exited
    assert output.exit_code == 0
