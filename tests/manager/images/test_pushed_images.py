"""Pushed images from the SDK through two managers to three nodes with fake engines."""

import asyncio
import gzip
import random
import shutil
from compression import zstd
from contextlib import AsyncExitStack
from dataclasses import replace

import grpc
import pytest

from swarmpy.agent.images import service
from swarmpy.agent.images.lazy import PushedImages
from swarmpy.client.client import Client
from swarmpy.client.push.image_upload import push_without_layers
from swarmpy.client.transport.connection import Connection
from swarmpy.core.container.images import bind_pushed_images
from swarmpy.core.container.pushed_images import engine_reference, subject_of
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import (
    ImageMissing,
    InUse,
    InvalidInput,
    NotFound,
    PermissionDenied,
    StorageCorrupt,
    StorageFull,
    Unavailable,
)
from swarmpy.manager.dispatcher.assignments import assignments_for
from swarmpy.manager.dispatcher.balancers import Balancers
from swarmpy.manager.images import keeper
from swarmpy.manager.images.queries import may_fetch
from swarmpy.manager.server import ResponseWriter
from swarmpy.pb.audit_pb2 import AUDIT_OUTCOME_STARTED, AUDIT_OUTCOME_SUCCEEDED, AuditQuery
from swarmpy.pb.images_pb2 import ImageOffer, ImageSummary, PushImageStart
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_UPDATING, Task
from swarmpy.pb.specs_pb2 import CronJobSpec, StackSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    TASK_STATE_ASSIGNED,
    TASK_STATE_RUNNING,
    Platform,
)
from swarmpy.rpc import call_warnings
from swarmpy.rpc.transfer_stream import in_background
from tests.agent.test_transfers import Worker
from tests.manager.one_manager import put
from tests.manager.tenants import SETUP, manifest
from tests.manager.two_managers import SETTINGS, two_managers
from tests.support import builders
from tests.support.images import FakeImageStore, SampleImage, install_docker

pytestmark = pytest.mark.slow

LARGE = random.Random(1).randbytes(3_000_000)
ONE, TWO = SampleImage(LARGE, b"one"), SampleImage(LARGE, b"two")
WORKERS = ("w1", "w2", "w3")


class Swarm:
    """`admin` and `ed`, who may edit namespace a, are clients of the leader."""

    def __init__(self, managers, directory, monkeypatch):
        self.managers, self.directory, self._monkeypatch = managers, directory, monkeypatch
        self.store = managers.stores["m1"]
        self.driver = "overlayfs"
        self.workers = {name: Worker(name, reachable=name != "w2") for name in WORKERS}
        self.engines = {name: FakeImageStore() for name in WORKERS}
        self.images = {
            name: PushedImages(
                name,
                directory / name,
                self.engines[name],
                worker.transfers,
                SystemClock(),
                random.Random(1),
            )
            for name, worker in self.workers.items()
        }

    def client(self, *metadata):
        addresses = [self.managers.addresses["m1"]]
        return Client(Connection(addresses, grpc.aio.insecure_channel, metadata=metadata))

    async def push(self, image, name="app:1", namespace="a", encode=lambda layer: layer, **options):
        install_docker(self.directory, self._monkeypatch, image, encode, self.driver)
        client = options.pop("client", self.admin)
        return await client.push_image(name, namespace=namespace, **options)

    async def deploy(self, namespace="a", image="app:1"):
        spec = StackSpec(name=namespace, services=[builders.service_spec(f"{namespace}_app")])
        spec.accounts.add(name=f"{namespace}_ed")
        spec.role_bindings.extend(row.spec for row in self.store.view.role_bindings)
        spec.services[0].task.containers[0].image = image
        resolved = await self.admin.resolve_stack_images(spec)
        await self.admin.deploy(spec, image_digests=resolved.digests)

    async def assign(self, node_id, namespace="a"):
        """Give a node a task of the deployed service, and return it as the node gets it."""
        row = self.store.view.services.resolve(f"{namespace}_app")
        task = Task(id=f"t{len(self.store.view.tasks)}", service_id=row.id, node_id=node_id)
        task.spec.CopyFrom(row.spec.task)
        task.image_digests.update(row.image_pins.digests)
        task.status.state, task.desired_state = TASK_STATE_ASSIGNED, TASK_STATE_RUNNING
        await put(self.store, tasks=[task])
        return assignments_for(node_id, self.store.view, Balancers())["tasks", task.id]

    async def edit_node(self, node_id, change):
        async with self.store.update() as tx:
            with tx.nodes.edit(node_id) as node:
                change(node)

    async def set_engine(self, node_id, engine):
        await self.edit_node(node_id, lambda node: setattr(node.description, "engine", engine))

    def holders(self):
        return sorted(list(self.store.view.pushed_images)[-1].node_ids)

    def files(self, pattern):
        return sorted(self.directory.glob(f"w?/v1/*/{pattern}"))


async def until(condition):
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.01)


@pytest.fixture
async def swarm(tmp_path, monkeypatch):
    monkeypatch.setattr(keeper, "SETTLE_S", 0.01)
    monkeypatch.setattr(service, "RETRY_DELAYS_S", ())

    def describe(node):
        node.description.engine = "docker 28" if node.id in WORKERS else "process"
        node.description.platform.CopyFrom(Platform(os="linux", architecture="amd64"))

    settings = replace(SETTINGS, missed_heartbeats=1000)  # these workers send none
    async with two_managers(settings, tmp_path) as managers, AsyncExitStack() as stack:
        swarm = Swarm(managers, tmp_path, monkeypatch)
        await put(swarm.store, nodes=[builders.node("w2"), builders.node("w3")])
        for node_id, worker in swarm.workers.items():
            await swarm.edit_node(node_id, lambda x: setattr(x.status, "address", "127.0.0.1"))
            await stack.enter_async_context(in_background(worker.run(managers.addresses["m1"])))
            await worker.connected.wait()
        for node_id in ("m2", *WORKERS):
            await swarm.edit_node(node_id, describe)
        swarm.admin = await stack.enter_async_context(swarm.client())
        await swarm.admin.apply_objects(manifest(SETUP))
        [account] = swarm.store.view.accounts
        swarm.ed = await stack.enter_async_context(swarm.client(("who", f"account:{account.id}")))
        yield swarm


@pytest.mark.parametrize(
    "encode", [bytes, gzip.compress, zstd.compress], ids=["plain", "gzip", "zstd"]
)
async def test_only_missing_layers_travel_and_none_through_the_store(swarm, encode):
    first, second = await swarm.push(ONE), await swarm.push(TWO, encode=encode)

    assert min(first.sent_bytes, first.copied_bytes) > len(LARGE)
    assert 0 < second.sent_bytes == second.copied_bytes < 1000
    assert list(second.image.node_ids) == ["w1", "w2"]
    assert (await swarm.push(TWO)).sent_bytes == 0
    listed = (await swarm.admin.pushed_images()).images
    assert [(row.content_id, row.superseded) for row in listed] == [
        (TWO.content_id, False),
        (ONE.content_id, True),
    ]
    assert sum(map(len, await swarm.store.snapshot())) < 100_000


@pytest.mark.parametrize("was_exported", [False, True])
async def test_a_push_is_audited_as_succeeded(swarm, monkeypatch, was_exported):
    if was_exported:
        await swarm.push(ONE, namespace="b", built=True)
    send = ResponseWriter.send

    async def send_and_linger(self, message):
        await send(self, message)
        await asyncio.sleep(0.05)  # the client has the result before the handler returns

    def outcomes():
        entries = swarm.managers.audit_logs["m1"].read(AuditQuery()).entries
        return {entry.outcome for entry in entries if "push" in entry.verb}

    monkeypatch.setattr(ResponseWriter, "send", send_and_linger)
    await swarm.push(ONE, built=True)

    await until(lambda: len(outcomes()) == 2)
    assert outcomes() == {AUDIT_OUTCOME_STARTED, AUDIT_OUTCOME_SUCCEEDED}


def exports(swarm):
    return (swarm.directory / "bin/calls").read_text().split().count("save")


async def test_a_built_image_is_exported_again_only_if_the_swarm_lacks_it(swarm):
    await swarm.push(ONE, built=True)
    await swarm.push(TWO, built=True)
    again = (await swarm.push(ONE, built=True)).image
    assert (again.content_id, again.superseded, exports(swarm)) == (ONE.content_id, False, 2)
    assert (await swarm.admin.preview_push("app:1")).content_id == ONE.content_id
    assert exports(swarm) == 2

    for path in swarm.files(f"{ONE.digests[1][7:]}.layer"):
        path.unlink()
    assert 0 < (await swarm.push(ONE, built=True)).sent_bytes < 1000
    assert (await swarm.push(ONE, namespace="b", built=True)).sent_bytes > len(LARGE)
    assert exports(swarm) == 4


async def test_a_copy_in_the_engine_needs_no_export_until_it_is_pruned(swarm):
    await swarm.push(ONE, built=True)
    await swarm.deploy()
    await swarm.images["w1"].provide(await swarm.assign("w1"), None)
    for path in swarm.directory.glob("w1/v1/a/*.layer"):
        path.unlink()
    assert ((await swarm.push(ONE, built=True)).sent_bytes, exports(swarm)) == (0, 1)
    swarm.engines["w1"].archives.clear()
    assert (await swarm.push(ONE, built=True)).sent_bytes > len(LARGE)


@pytest.fixture
async def one_host(swarm, monkeypatch):
    """Only w1 has an engine, and the clients build on it."""
    for node in list(swarm.store.view.nodes):
        await swarm.set_engine(node.id, "docker 28" if node.id == "w1" else "process")
    swarm.driver, swarm.engines["w1"].docker = "overlay2", swarm.directory / "bin"
    monkeypatch.setattr(Connection, "is_local", True)
    return swarm


async def test_an_image_on_the_only_engine_is_exported_when_a_second_node_needs_it(one_host):
    swarm = one_host
    for image in (ONE, ONE, TWO):
        result = await swarm.push(image, built=True)
        assert (result.image.content_id, result.sent_bytes) == (image.content_id, 0)
        assert (await swarm.admin.preview_push("app:1")).content_id == image.content_id
        await swarm.deploy()
    assert (exports(swarm), swarm.files("*.layer")) == (0, [])
    assert not (swarm.directory / "bin/tag").exists()
    await swarm.admin.prune()
    assert [list(row.node_ids) for row in swarm.store.view.pushed_images] == [["w1"], ["w1"]]

    await swarm.set_engine("w2", "docker 28")
    await swarm.admin.rollback_stack("a", 1)
    await swarm.images["w2"].provide(await swarm.assign("w2"), None)
    assert await swarm.engines["w2"].layers(engine_reference(f"a/{ONE.content_id}")) == ONE.digests
    assert not swarm.files(f"{ONE.content_id[7:]}.engine")


async def test_an_unexported_image_leaves_the_engine_with_its_row(one_host, monkeypatch):
    seen_images, until_changed = {}, keeper.ImageKeeper._until_changed

    async def record_round(self, seen):
        seen_images.update(seen[0])
        await until_changed(self, seen)

    monkeypatch.setattr(keeper.ImageKeeper, "_until_changed", record_round)
    reference, archives = engine_reference(f"a/{ONE.content_id}"), one_host.engines["w1"].archives
    await one_host.push(ONE)
    assert reference in archives
    # A row that comes and goes between two rounds starts none, and waits for the periodic one.
    await until(lambda: seen_images)
    await one_host.admin.remove_pushed_image("app:1", namespace="a")
    await until(lambda: reference not in archives and not one_host.files("*"))


async def test_an_unexported_image_that_the_engine_has_lost_can_be_pushed_again(one_host):
    await one_host.push(ONE, built=True)
    one_host.engines["w1"].archives.clear()
    await one_host.admin.prune()
    assert one_host.holders() == []
    await one_host.push(ONE, built=True)
    assert (one_host.holders(), exports(one_host)) == (["w1"], 0)


@pytest.mark.parametrize("reason", ["another engine", "no content id", "two engines"])
async def test_an_image_is_exported_if_it_cannot_stay_in_the_engine(one_host, reason):
    match reason:
        case "another engine":
            one_host.engines["w1"].docker = None
        case "no content id":
            one_host.driver = "overlayfs"
        case "two engines":
            await one_host.set_engine("w2", "docker 28")
    assert (await one_host.push(ONE)).image.content_id == ONE.content_id
    assert exports(one_host) == 1


def summary_push(image, tag="", **changes):
    platform = Platform(os="linux", architecture="amd64")
    fields = {"content_id": image.content_id, "platform": platform, "layers": image.digests}
    offer = ImageOffer(summary=ImageSummary(**fields | changes), engine_tag=tag)
    return PushImageStart(namespace="a", name="app:1", offer=offer)


@pytest.mark.parametrize(
    "tag",
    [
        "",
        ONE.content_id,
        engine_reference(f"b/{ONE.content_id}"),
        f"swarmpy.invalid/upload:{'0' * 32}",
    ],
)
async def test_a_summary_does_not_give_an_account_the_image_of_another_namespace(one_host, tag):
    await one_host.push(ONE, namespace="b")
    archives = one_host.engines["w1"].archives
    archives[ONE.content_id] = ONE.archive()
    assert await push_without_layers(one_host.ed.connection, summary_push(ONE, tag)) is None
    assert not (await one_host.admin.pushed_images("a")).images
    assert engine_reference(f"a/{ONE.content_id}") not in archives


@pytest.mark.parametrize(
    "changes",
    [
        {"content_id": "sha256:../x"},
        {"layers": ["x"]},
        {"layers": ONE.digests * 200},
        {"platform": Platform()},
        {"size_bytes": -1},
    ],
)
async def test_an_invalid_summary_is_refused(one_host, changes):
    with pytest.raises(InvalidInput, match="invalid image offer"):
        await push_without_layers(one_host.admin.connection, summary_push(ONE, **changes))


@pytest.mark.parametrize("is_pruned", [False, True])
async def test_a_node_loads_only_the_layers_that_its_engine_lacks(swarm, is_pruned):
    engine = swarm.engines["w1"]
    for image in (ONE, TWO):
        await swarm.push(image)
        await swarm.deploy()
        engine.loaded_bytes = 0
        if is_pruned:
            engine.archives.clear()
        await swarm.images["w1"].provide(await swarm.assign("w1"), None)
    assert (engine.loaded_bytes > len(LARGE)) == is_pruned
    assert await engine.layers(engine_reference(f"a/{TWO.content_id}")) == TWO.digests


async def test_concurrent_pushes_send_a_layer_once(swarm):
    results = await asyncio.gather(*(swarm.push(ONE, name, built=True) for name in ("x", "y")))
    assert sorted(result.sent_bytes > 0 for result in results) == [False, True]
    assert exports(swarm) == 1


async def test_a_task_gets_the_pinned_content_after_the_tag_has_moved(swarm):
    await swarm.push(ONE)
    await swarm.deploy()
    await swarm.push(TWO)

    await swarm.images["w3"].provide(await swarm.assign("w3"), None)

    assert list(swarm.engines["w3"].archives) == [engine_reference(f"a/{ONE.content_id}")]


async def test_a_node_may_fetch_an_image_while_an_update_has_it_pull(swarm):
    subject = subject_of((await swarm.push(ONE)).image)
    await swarm.deploy()
    view = swarm.store.view
    assert not may_fetch(view, "w3", "w1", subject)
    async with swarm.store.update() as tx:
        with tx.services.edit(view.services.resolve("a_app").id) as row:
            row.rollout.state, row.rollout.spec_version = ROLLOUT_STATE_UPDATING, row.spec_version
            row.rollout.image_pull.node_ids.append("w3")
    assert may_fetch(view, "w3", "w1", subject)
    assert not may_fetch(view, "w2", "w1", subject)


async def test_a_damaged_copy_is_skipped_and_replaced(swarm):
    await swarm.push(ONE)
    await swarm.deploy()
    [damaged, _] = swarm.files(f"{ONE.digests[1][7:]}.layer")
    damaged.write_bytes(gzip.compress(TWO.layers[1]))

    for node_id in ("w1", "w3"):
        await swarm.images[node_id].provide(await swarm.assign(node_id), None)
        assert len(swarm.engines[node_id].archives) == 1
    assert gzip.decompress(damaged.read_bytes()) == ONE.layers[1]


async def test_a_task_is_rejected_if_no_copy_is_intact_or_its_node_has_another_platform(swarm):
    await swarm.push(ONE)
    await swarm.deploy()
    task, arm = await swarm.assign("w3"), builders.node().description
    arm.platform.architecture = "arm64"
    for path in swarm.files(f"{ONE.digests[1][7:]}.layer"):
        path.write_bytes(b"damaged")

    with pytest.raises(ImageMissing, match="pushed for linux/amd64, and the node is linux/arm64"):
        await swarm.images["w3"].provide(task, arm)
    with pytest.raises(ImageMissing, match="no image app:1 on this node: no node could send it"):
        await swarm.images["w3"].provide(task, None)
    assert swarm.engines["w3"].archives == {}


@pytest.mark.parametrize(
    ("encode", "error", "message"),
    [
        (lambda layer: layer[:-1] + b"x", StorageCorrupt, "does not match its digest"),
        (lambda layer: gzip.compress(layer)[:-4], StorageCorrupt, "does not match its digest"),
        (lambda layer: zstd.compress(layer)[:-4], InvalidInput, "cannot be decompressed"),
    ],
    ids=["changed", "truncated", "zstd"],
)
async def test_a_bad_layer_is_refused_and_the_name_keeps_its_content(swarm, encode, error, message):
    await swarm.push(ONE)
    with pytest.raises(error, match=message):
        await swarm.push(TWO, encode=encode)
    assert [(row.content_id, row.superseded) for row in swarm.store.view.pushed_images] == [
        (ONE.content_id, False)
    ]
    await until(lambda: not swarm.files("*.tmp"))


@pytest.mark.parametrize("cut", ["client", "node"])
@pytest.mark.sample(1)
async def test_an_interrupted_push_records_nothing_and_can_be_resumed(swarm, cut):
    image = SampleImage(LARGE, random.Random(2).randbytes(30_000_000))
    async with swarm.client() as client:
        pushing = asyncio.create_task(swarm.push(image, client=client))
        await until(lambda: swarm.files("*.layer"))
        if cut == "node":
            swarm.workers["w1"].stop.set()
            with pytest.raises(Unavailable, match="cannot push app:1 to node w1") as caught:
                await pushing
            assert "push again" in caught.value.remedy
        else:
            pushing.cancel()
            await asyncio.wait([pushing])
    await until(lambda: not swarm.files("*.tmp"))
    assert not len(swarm.store.view.pushed_images)

    result = await swarm.push(image)

    assert len(result.image.node_ids) == 2
    assert (result.sent_bytes < 31_000_000) == (cut == "client"), "w1 has the first layer"


async def test_a_full_disk_is_skipped_and_reported(swarm, monkeypatch):
    real, full = shutil.disk_usage, {"w1", "w2"}
    monkeypatch.setattr(
        shutil,
        "disk_usage",
        lambda path: real(path)._replace(free=0) if full & {*path.parts} else real(path),
    )
    result = await swarm.push(ONE)
    assert list(result.image.node_ids) == ["w3"]
    assert "app:1 has no second copy yet: node w1: not enough disk space" in result.warnings[0]

    full.add("w3")
    with pytest.raises(StorageFull, match="cannot push app:1 to node w3: not enough disk space"):
        await swarm.push(TWO)
    assert (await swarm.admin.resolve_images(["app:1"], namespace="a")).digests == {
        "app:1": ONE.content_id
    }


@pytest.mark.parametrize("loss", ["down", "drained", "removed"])
async def test_the_second_copy_is_restored(swarm, loss):
    await swarm.push(ONE)
    if loss == "drained":
        await swarm.admin.update_node("w1", availability=AVAILABILITY_DRAIN)
    else:  # a node that is still connected would become ready again
        swarm.workers["w1"].stop.set()
        await until(lambda: "w1" not in swarm.managers.managers["m1"].leader_state().sessions)
    if loss == "down":
        await swarm.edit_node("w1", lambda node: node.status.ClearField("state"))
    elif loss == "removed":
        async with swarm.store.update() as tx:
            tx.nodes.delete("w1")
    expected = ["w2", "w3"] if loss == "removed" else list(WORKERS)
    await until(lambda: swarm.holders() == expected)
    assert (swarm.directory / f"w3/v1/a/{ONE.digests[0][7:]}.layer").exists()


async def test_an_image_that_only_an_engine_has_is_found_after_a_restore(swarm):
    await swarm.push(ONE)
    await swarm.deploy()
    await swarm.images["w3"].provide(await swarm.assign("w3"), None)
    for name in WORKERS:
        shutil.rmtree(swarm.directory / name)
    async with swarm.store.update() as tx:
        with tx.pushed_images.edit(next(iter(tx.view.pushed_images)).id) as row:
            row.node_ids[:] = ["removed"]
    await swarm.edit_node("w2", lambda node: setattr(node.spec, "availability", AVAILABILITY_DRAIN))

    await until(lambda: swarm.holders() == ["w1", "w3"])
    await swarm.images["w1"].provide(await swarm.assign("w1"), None)
    assert swarm.engines["w1"].archives.keys() == swarm.engines["w3"].archives.keys()


async def test_disk_usage_finds_a_node_by_its_hostname(swarm):
    await swarm.edit_node("m2", lambda node: setattr(node.description, "hostname", "second"))
    assert [usage.node_id for usage in await swarm.admin.disk_usage(["second"])] == ["m2"]


async def test_an_account_reaches_only_the_images_of_its_namespace(swarm):
    await swarm.push(ONE, namespace="b")
    for call in (
        swarm.push(TWO, namespace="b", client=swarm.ed),
        swarm.ed.pushed_images("b"),
        swarm.ed.remove_pushed_image("app:1", namespace="b"),
    ):
        with pytest.raises(PermissionDenied, match="images"):
            await call
    assert not (await swarm.ed.pushed_images()).images
    for name in ("app:1", f"app@{ONE.content_id}"):
        await swarm.deploy("a", name)
        assert not (await swarm.assign("w3")).pushed_images
    with pytest.raises(PermissionDenied):
        async with swarm.workers["w3"].transfers.open(
            "w1", "image.fetch", f"b/{ONE.content_id}"
        ) as stream:
            await stream.receive()

    assert (await swarm.push(TWO, client=swarm.ed)).sent_bytes > len(LARGE), "no layer is shared"
    assert [row.content_id for row in (await swarm.ed.pushed_images("a")).images] == [
        TWO.content_id
    ]
    assert not (await swarm.admin.pushed_images("b")).images[0].superseded


async def test_a_prune_removes_replaced_images_that_no_revision_needs(swarm):
    unused = SampleImage(LARGE, b"never deployed")
    for image in (ONE, unused, TWO):
        await swarm.push(image)
        if image is not unused:
            await swarm.deploy()
    images, nodes = (
        swarm.managers.managers["m1"].leader_state().images,
        list(swarm.store.view.nodes),
    )

    planned = await images.prune(nodes, dry_run=True)
    await images.prune(nodes[:-2], dry_run=False)
    assert len(swarm.files("*.layer")) == 8, (
        "neither a dry run nor a prune of one holder removes it"
    )
    pruned = await images.prune(nodes, dry_run=False)

    assert planned == pruned
    assert pruned["w1"].removed == [f"app:1 (a/{unused.content_id})"]
    assert len(swarm.files("*.layer")) == 6
    assert len((await swarm.admin.pushed_images()).used_ids) == 2


async def test_a_used_image_is_removed_only_by_force_or_with_its_namespace(swarm):
    await swarm.push(ONE)
    await swarm.push(TWO, "other:1")
    await swarm.deploy()
    await swarm.images["w1"].provide(await swarm.assign("w1"), None)
    with pytest.raises(InUse):
        await swarm.admin.remove_pushed_image("app:1", namespace="a")
    with pytest.raises(NotFound):
        await swarm.admin.remove_pushed_image("app:1")

    await swarm.admin.remove_pushed_image(ONE.content_id[7:19], namespace="a", force=True)
    await until(lambda: len(swarm.files("*")) == 6 and not swarm.engines["w1"].archives)
    async with swarm.store.update() as tx:
        tx.stacks.delete(swarm.store.view.stacks.by("name", "a")[0].id)
    await until(lambda: not swarm.files("*") and not len(swarm.store.view.pushed_images))


async def test_a_mixed_swarm_runs_an_image_only_on_its_platform_and_cron_jobs_are_pinned(swarm):
    await swarm.edit_node(
        "w1", lambda node: setattr(node.description.platform, "architecture", "arm64")
    )
    result = await swarm.push(ONE)
    assert result.warnings == ["image app:1 is for linux/amd64 and cannot run on w1"]
    spec = StackSpec(name="a", cron_jobs=[CronJobSpec(job={"task": builders.task_spec("app:1")})])

    bind_pushed_images(spec, (await swarm.admin.resolve_stack_images(spec)).pushed)

    task = spec.cron_jobs[0].job.task
    assert task.containers[0].image == f"app:1@{ONE.content_id}"
    assert task.placement.platforms == [Platform(os="linux", architecture="amd64")]


async def test_a_push_to_the_default_namespace_is_pointed_out_to_a_stack(swarm):
    await swarm.push(ONE, namespace="default")
    warnings = []
    with call_warnings.handled_by(warnings.append):
        await swarm.deploy()
    assert "swarmpy image push app:1 --namespace a" in warnings[0]
