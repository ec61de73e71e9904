"""A slot's anonymous volumes pass from task to task."""

from itertools import count
from pathlib import Path

import pytest
from docker import APIClient

from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.runtime.docker.anonymous_volumes.records import load_records, save_records
from swarmpy.runtime.docker.config import plan_container
from swarmpy.runtime.storage.anonymous_volumes import VolumeRecord
from tests.conformance.conftest import IMAGE

GOLDEN = Path(__file__).parent / "golden" / "anonymous-volumes-1.json"


def test_the_stored_format(tmp_path):
    records = [VolumeRecord("a" * 64, "s1", 2, "", "/data", "t1", 1000.5)]
    save_records(tmp_path / "records.json", records)
    assert (tmp_path / "records.json").read_bytes() == GOLDEN.read_bytes()
    assert load_records(GOLDEN) == records


@pytest.mark.parametrize(
    "content", [b"", b"[]", b'{"format": 2}', b'{"format": 1, "volumes": [1]}']
)
def test_an_unreadable_file_has_no_records(tmp_path, content):
    (tmp_path / "records.json").write_bytes(content)
    assert load_records(tmp_path / "records.json") == []


@pytest.fixture(scope="module")
def engine(docker_host):
    with APIClient(docker_host) as client:
        yield client


@pytest.fixture(scope="module")
def image(engine):
    """An image with `VOLUME /data/`."""
    container = engine.create_container(IMAGE)
    image_id = engine.commit(container, "swarmpy/volume", "test", changes="VOLUME /data/")["Id"]
    engine.remove_container(container)
    yield "swarmpy/volume:test"
    engine.remove_image(image_id, force=True)


class Node:
    """Runs tasks of one service that mount the image's volume and an anonymous one at /cache."""

    def __init__(self, make_runtime, engine, node_id, image):
        self._make_runtime, self._engine, self._image = make_runtime, engine, image
        self._numbers = count()
        self.id = node_id
        self.restart_daemon()

    def restart_daemon(self):
        self.runtime = self._make_runtime(self.id)

    def task(self, slot=1):
        container = ContainerSpec(name="main", image=self._image, command=["sleep", "600"])
        container.mounts.add(target="/cache")
        task_id, spec = f"{self.id}t{next(self._numbers)}", TaskSpec(containers=[container])
        return Task(id=task_id, service_id="s1", service_name="db", slot=slot, spec=spec)

    async def prepare(self, task, beside=()):
        """Return the names of the task's volumes by target."""
        concurrent = frozenset(other.id for other in beside)
        await self.runtime.prepare(task, Dependencies({}, {}, {}, concurrent_task_ids=concurrent))
        return self.volumes_of((await self.runtime.inspect(task.id)).container_id)

    async def run(self, task, beside=()):
        volumes = await self.prepare(task, beside)
        await self.runtime.start(task.id)
        return volumes

    def volumes_of(self, container_id):
        mounts = self._engine.inspect_container(container_id)["Mounts"]
        return {one["Destination"]: one["Name"] for one in mounts if one["Type"] == "volume"}

    def existing(self, volumes):
        return {one["Name"] for one in self._engine.volumes()["Volumes"]} & {*volumes.values()}


@pytest.fixture
def node(docker_runtime, engine, node_id, image):
    return Node(docker_runtime, engine, node_id, image)


@pytest.mark.engine
async def test_volumes_belong_to_the_slot_and_outlive_its_containers(node, engine):
    first, second, third, replica = node.task(), node.task(), node.task(), node.task(slot=2)
    volumes = await node.run(first)
    assert volumes.keys() == {"/data", "/cache"}
    assert await node.prepare(second) == volumes
    assert (await node.runtime.inspect(second.id)).has_anonymous_volumes
    assert [one.task_id for one in await node.runtime.mount_conflicts(second.id)] == [first.id]
    of_replica = await node.prepare(replica)
    assert not {*of_replica.values()} & {*volumes.values()}

    for task in (second, first):
        await node.runtime.remove(task.id)
    node.restart_daemon()
    assert await node.prepare(third) == volumes

    await node.runtime.remove(third.id)
    found = await node.runtime.anonymous_volumes()
    assert {(one.slot, one.name) for one, _ in found} == {
        *((1, name) for name in volumes.values()),
        *((2, name) for name in of_replica.values()),
    }
    (Path(engine.inspect_volume(volumes["/data"])["Mountpoint"]) / "row").touch()
    await node.runtime.remove_all()
    assert not node.existing(of_replica), "they are empty"
    assert node.existing(volumes) == {volumes["/data"]}
    engine.remove_volume(volumes["/data"])


@pytest.mark.engine
@pytest.mark.parametrize("succeeds", [True, False])
async def test_after_a_start_first_update_the_survivor_has_the_slots_volumes(node, succeeds):
    old, new = node.task(), node.task()
    of_old, of_new = await node.run(old), await node.run(new, beside=[old])
    assert not {*of_old.values()} & {*of_new.values()}
    warnings = (await node.runtime.inspect(new.id)).warnings
    assert any("/data starts empty: the previous task still uses" in text for text in warnings)

    for task in (old, new) if succeeds else (new, old):
        await node.runtime.stop(task.id, 0)
    for task in (old, new):
        await node.runtime.remove(task.id)
    kept, superseded = (of_new, of_old) if succeeds else (of_old, of_new)
    assert await node.prepare(node.task()) == kept
    assert node.existing(superseded) == set(superseded.values())


@pytest.mark.engine
@pytest.mark.parametrize("release", ["0.1.0", "0.2.0"])
async def test_a_container_of_an_earlier_release_passes_its_volumes_on(node, engine, release):
    old = node.task()
    plan = plan_container(old, {}, [], node.id, "127.0.0.1")
    if release == "0.1.0":
        del plan.body["Labels"]["com.docker.swarm.service.id"]
    volumes = node.volumes_of(engine.create_container_from_config(plan.body, plan.name)["Id"])
    assert (await node.runtime.inspect(old.id)).has_anonymous_volumes
    assert await node.prepare(node.task()) == volumes
    await node.runtime.remove(old.id)
    assert len(node.existing(volumes)) == 2


@pytest.mark.engine
async def test_a_volume_that_was_pruned_is_reported(node, engine):
    first, second = node.task(), node.task()
    volumes = await node.prepare(first)
    await node.runtime.remove(first.id)
    engine.remove_volume(volumes["/data"])
    assert (await node.prepare(second))["/cache"] == volumes["/cache"]
    [warning] = (await node.runtime.inspect(second.id)).warnings
    assert f"/data starts empty: volume {volumes['/data']} was removed" in warning


@pytest.mark.engine
async def test_a_volume_that_a_spec_names_is_used_and_never_removed(node, engine):
    await node.prepare(node.task())
    name, named = engine.create_volume()["Name"], node.task()
    named.spec.containers[0].mounts.add(source=name, target="/data")
    assert (await node.prepare(named))["/data"] == name
    await node.runtime.remove_all()
    assert node.existing({"/data": name})
    engine.remove_volume(name)


@pytest.mark.engine
@pytest.mark.parametrize("is_kubernetes", [False, True])
async def test_only_kubernetes_pods_start_empty(node, is_kubernetes):
    first, second = node.task(), node.task()
    for task in (first, second):
        task.spec.containers[0].pre_stop.exec.command.append("true")
        if is_kubernetes:
            task.spec.pod.SetInParent()
    volumes = await node.prepare(first)
    assert (await node.prepare(second) == volumes) is not is_kubernetes
    await node.runtime.remove(first.id)
    assert bool(node.existing(volumes)) is not is_kubernetes
