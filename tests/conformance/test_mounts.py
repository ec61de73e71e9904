"""What a task finds at its mounts, on the Docker Engine and on the fake runtime."""

import asyncio
import shutil
from contextlib import nullcontext
from itertools import count
from pathlib import Path

import pytest
from docker import APIClient

from swarmpy.core.model.slots import SlotId
from swarmpy.core.model.volumes import EXTERNAL_IDENTITY
from swarmpy.core.storage.backups.transfers import COPY_ID
from swarmpy.errors import NotFound, TaskRefused, WrongState
from swarmpy.interfaces import Dependencies
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_EMPTY,
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    NewPath,
)
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE, ContainerSpec, TaskSpec, VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_TMPFS, Mount
from tests.conformance.conftest import IMAGE
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.runtime import FakeRuntime
from tests.support.fakes.virtual_loop import run

ROW = {"row": b"1"}
SLOT = SlotId("s1", 1)


class Host:
    """Runs tasks of one service whose image has `VOLUME /image/`."""

    def __init__(self, runtime, node_id, root, image):
        self.runtime, self.id, self.root, self._image = runtime, node_id, root, image
        self._numbers = count()

    def task(self, *mounts, slot=1):
        container = ContainerSpec(
            name="main", image=self._image, command=["sleep", "600"], mounts=mounts
        )
        task_id, spec = f"{self.id}t{next(self._numbers)}", TaskSpec(containers=[container])
        return Task(id=task_id, service_id="s1", service_name="db", slot=slot, spec=spec)

    def volume(self, options=None):
        spec = VolumeSpec(name=f"{self.id}_data", scope=VOLUME_SCOPE_NODE, options=options)
        return Volume(id=f"{self.id}v", spec=spec)

    async def prepare(self, task, beside=(), volume=None):
        volumes = {} if volume is None else {volume.spec.name: volume}
        concurrent = frozenset(other.id for other in beside)
        needs = Dependencies({}, {}, {}, volumes, concurrent_task_ids=concurrent)
        await self.runtime.prepare(task, needs)
        return task

    async def run(self, task, beside=(), volume=None):
        await self.prepare(task, beside, volume)
        await self.runtime.start(task.id)
        await asyncio.sleep(0.01)
        return task

    async def stop(self, task):
        await self.runtime.stop(task.id, 0)
        await asyncio.sleep(0.01)

    async def states(self, *paths):
        found = await self.runtime.inspect_paths(paths)
        return [found[path] for path in paths]


class FakeHost(Host):
    def __init__(self):
        runtime = FakeRuntime("n1", VirtualClock(asyncio.get_running_loop()))
        runtime.has_other_paths = False
        runtime.settings_of = lambda _spec: {"volumes": "/image/"}
        super().__init__(runtime, "n1", "/srv", "fake")

    async def read(self, task, target):
        return dict(self.runtime.files_at(task.id, target))

    async def write(self, task, target, files):
        self.runtime.files_at(task.id, target).update(files)

    async def restart_daemon(self):
        await self.runtime.close()

    def make_directory(self, path, files):
        self.runtime.directories[path] = dict(files)

    def remove_directory(self, path):
        del self.runtime.directories[path]

    def create_compose_volume(self, name, files, options=None):
        self.runtime.volume_data.create_external(name, options=options).update(files)

    def delete_volume(self, name):
        self.runtime.volume_data.delete(name)


class DockerHost(Host):
    def __init__(self, make_runtime, engine, node_id, root, image):
        super().__init__(make_runtime(node_id), node_id, str(root), image)
        self._make_runtime, self._engine = make_runtime, engine

    async def _directory(self, task, target):
        return Path(f"/proc/{(await self.runtime.inspect(task.id)).pid}/root{target}")

    async def read(self, task, target):
        return read_files(await self._directory(task, target))

    async def write(self, task, target, files):
        self.make_directory(await self._directory(task, target), files)

    async def restart_daemon(self):
        self.runtime = self._make_runtime(self.id)

    def make_directory(self, path, files):
        Path(path).mkdir(parents=True, exist_ok=True)
        for name, data in files.items():
            Path(path, name).parent.mkdir(exist_ok=True)
            Path(path, name).write_bytes(data)

    def remove_directory(self, path):
        shutil.rmtree(path)

    def create_compose_volume(self, name, files, options=None):
        labels = {"com.docker.compose.project": self.id, "com.docker.compose.volume": "data"}
        created = self._engine.create_volume(name, driver_opts=options, labels=labels)
        self.make_directory(options["device"] if options else created["Mountpoint"], files)

    def delete_volume(self, name):
        self._engine.remove_volume(name)


def read_files(root):
    files = (path for path in root.rglob("*") if path.is_file())
    return {str(path.relative_to(root)): path.read_bytes() for path in files}


def bind(source, *, create=False):
    return Mount(type=MOUNT_TYPE_BIND, source=source, target="/data", create=create)


def named(volume):
    return Mount(source=volume.spec.name, target="/data")


def bind_options(path):
    return {"type": "none", "o": "bind", "device": path}


CHECKS = []


def check(function):
    CHECKS.append(function)
    return function


@check
async def anonymous_volumes_pass_to_the_next_task_of_the_slot(host):
    cache = Mount(target="/cache")
    first = await host.run(host.task(cache))
    await host.write(first, "/image", ROW)
    await host.write(first, "/cache", {"page": b"2"})
    assert await host.read(await host.run(host.task(cache, slot=2)), "/image") == {}
    second = await host.prepare(host.task(cache))
    assert [one.task_id for one in await host.runtime.mount_conflicts(second.id)] == [first.id]

    for task in (first, second):
        await host.runtime.remove(task.id)
    await host.restart_daemon()
    third = await host.run(host.task(cache))
    assert await host.read(third, "/image") == ROW
    assert await host.read(third, "/cache") == {"page": b"2"}
    container = await host.runtime.inspect(third.id)
    assert (container.has_anonymous_volumes, container.warnings) == (True, ())


@check
async def an_anonymous_volume_is_reported_with_its_slot_until_it_is_removed(host):
    async def reported():
        found = await host.runtime.anonymous_volumes()
        return next(((one, identity) for one, identity in found if one.target == "/image"), None)

    first = await host.run(host.task())
    report, identity = await reported()
    assert (report.service_id, report.slot, report.task_id) == (*SLOT, first.id)
    assert report.mounted
    await host.write(first, "/image", ROW)
    await host.stop(first)
    await host.runtime.remove(first.id)
    report, later = await reported()
    assert (report.empty, report.mounted, later) == (False, False, identity)

    heir = host.task(slot=7)
    heir.anonymous_volumes["/image"] = report.name
    assert await host.read(await host.run(heir), "/image") == ROW
    fresh = host.task(slot=7)
    fresh.anonymous_volumes["/image"] = ""
    await host.stop(heir)
    assert await host.read(await host.run(fresh), "/image") == {}
    await host.runtime.remove_volume(Volume(id="v", engine_name=report.name))
    assert report.name not in [one.name for one, _ in await host.runtime.anonymous_volumes()]


@check
async def after_start_first_the_task_that_ran_last_has_the_slots_data(host):
    for slot, survivor in ((1, "old"), (2, "new")):
        old = await host.run(host.task(slot=slot))
        await host.write(old, "/image", {"old": b""})
        new = await host.run(host.task(slot=slot), beside=[old])
        await host.write(new, "/image", {"new": b""})
        [warning] = (await host.runtime.inspect(new.id)).warnings
        assert "/image starts empty: the previous task still uses" in warning
        assert not await host.runtime.mount_conflicts(new.id)

        for task in (old, new) if survivor == "new" else (new, old):
            await host.stop(task)
        for task in (old, new):
            await host.runtime.remove(task.id)
        assert await host.read(await host.run(host.task(slot=slot)), "/image") == {survivor: b""}


@check
async def a_kubernetes_pod_keeps_no_anonymous_volumes(host):
    for task in (host.task(), host.task()):
        task.spec.pod.SetInParent()
        await host.prepare(task)
        await host.runtime.start(task.id, "main")
        assert await host.read(task, "/image") == {}
        await host.write(task, "/image", ROW)
    assert not await host.runtime.anonymous_volumes()


@check
async def a_tmpfs_replaces_the_images_volume_and_lasts_for_one_run(host):
    tmpfs = Mount(type=MOUNT_TYPE_TMPFS, target="/image")
    task = await host.run(host.task(tmpfs))
    assert not (await host.runtime.inspect(task.id)).has_anonymous_volumes
    await host.write(task, "/image", ROW)
    assert await host.read(await host.run(host.task(tmpfs)), "/image") == {}
    assert await host.read(task, "/image") == ROW
    await host.stop(task)
    await host.runtime.restart(task.id, "")
    assert await host.read(task, "/image") == {}


@check
async def the_state_of_a_path_follows_its_files(host):
    parent, path = f"{host.root}/shop", f"{host.root}/shop/db"
    assert await host.states(parent, path) == [PATH_STATE_MISSING] * 2
    await host.runtime.create_path(NewPath(path=path))
    task = await host.run(host.task(bind(path)))
    await host.write(task, "/data", {".gitkeep": b""})
    assert await host.states(parent, path) == [PATH_STATE_EMPTY] * 2

    await host.write(task, "/data", {"wal/1": b"1"})
    await host.runtime.create_path(NewPath(path=path))
    assert await host.states(parent, path, f"{path}/wal/1") == [PATH_STATE_PRESENT] * 3
    assert await host.read(await host.run(host.task(bind(f"{path}/wal"))), "/data") == {"1": b"1"}


@check
async def a_path_is_created_with_its_content(host):
    new = NewPath(path=f"{host.root}/conf")
    new.content.entries.add(directory=True, mode=0o755)
    new.content.entries.add(path="logs", directory=True, mode=0o755)
    new.content.entries.add(path="row", data=b"1", mode=0o644)
    await host.runtime.create_path(new)
    assert await host.states(new.path, f"{new.path}/logs") == [PATH_STATE_PRESENT, PATH_STATE_EMPTY]
    assert await host.read(await host.run(host.task(bind(new.path))), "/data") == ROW


@check
async def a_missing_bind_source_is_refused(host):
    path = f"{host.root}/db"
    task = host.task(bind(path))
    with pytest.raises(TaskRefused, match=f"source {path} does not exist on the node"):
        await host.prepare(task)
    assert await host.runtime.inspect(task.id) is None

    host.make_directory(path, {})
    await host.prepare(task)
    host.remove_directory(path)
    with pytest.raises(TaskRefused, match=path):
        await host.runtime.start(task.id)
    assert await host.states(path) == [PATH_STATE_MISSING]


@check
async def a_mount_with_create_makes_its_source_when_the_container_starts(host):
    path = f"{host.root}/db"
    task = await host.prepare(host.task(bind(path, create=True)))
    assert await host.states(path) == [PATH_STATE_MISSING]
    await host.runtime.start(task.id)
    assert await host.states(path) == [PATH_STATE_EMPTY]


@check
async def a_volume_that_binds_a_host_path_has_its_files_and_leaves_them(host):
    path = f"{host.root}/db"
    volume = host.volume(bind_options(path))
    host.make_directory(path, ROW)
    task = await host.run(host.task(named(volume)), volume=volume)
    await host.write(task, "/data", {"more": b"2"})
    [stored] = (one for one in await host.runtime.stored_volumes() if one.volume_id == volume.id)
    assert not stored.is_local
    with pytest.raises(WrongState, match="driver options"):
        await host.runtime.volume_data.has_data(volume)

    await host.stop(task)
    await host.runtime.remove_volume(volume)
    assert not await host.runtime.volume_identity(volume.spec.name)
    assert await host.read(await host.run(host.task(bind(path))), "/data") == ROW | {"more": b"2"}


@check
async def a_volume_does_not_create_the_host_path_that_it_binds(host):
    path = f"{host.root}/db"
    volume = host.volume(bind_options(path))
    task = await host.prepare(host.task(named(volume)), volume=volume)
    with pytest.raises(TaskRefused, match=f"{path}.*no such file or directory"):
        await host.runtime.start(task.id)
    assert await host.states(path) == [PATH_STATE_MISSING]
    assert await host.runtime.volume_identity(volume.spec.name)


@check
async def a_missing_host_path_is_not_copied_as_an_empty_directory(host):
    path = f"{host.root}/db"
    volume = host.volume()
    volume.host_path.path = path
    with pytest.raises(NotFound, match="has no data on this node"):
        await host.runtime.volume_data.usage(volume, limit_s=10)
    with pytest.raises(NotFound, match="has no data on this node"):
        await host.runtime.volume_data.mirror(volume, COPY_ID, nullcontext)
    assert await host.states(path) == [PATH_STATE_MISSING]


@check
async def a_volume_that_compose_left_is_used_as_it_is_and_never_removed(host):
    volume = host.volume()
    name = volume.spec.name
    host.create_compose_volume(name, ROW)
    task = await host.run(host.task(named(volume)), volume=volume)
    assert await host.read(task, "/data") == ROW
    [stored] = (one for one in await host.runtime.stored_volumes() if one.name == name)
    assert stored.identity.startswith(EXTERNAL_IDENTITY)
    assert (stored.volume_id, stored.is_local) == ("", True)

    await host.runtime.remove(task.id)
    await host.runtime.remove_volume(volume)
    assert await host.runtime.volume_identity(name) == stored.identity
    host.delete_volume(name)
    host.create_compose_volume(name, {})
    assert await host.runtime.volume_identity(name) not in {"", stored.identity}


@check
async def a_volume_that_compose_left_keeps_its_host_path(host):
    path, volume = f"{host.root}/db", host.volume()
    host.make_directory(path, {})
    host.create_compose_volume(volume.spec.name, ROW, bind_options(path))
    task = await host.run(host.task(named(volume)), volume=volume)
    assert await host.read(task, "/data") == ROW
    assert await host.states(path) == [PATH_STATE_PRESENT]
    with pytest.raises(WrongState, match="driver options"):
        await host.runtime.volume_data.has_data(volume)


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_fake_runtime(check):
    async def main(_rng):
        await check(FakeHost())

    run(main, seed=1)


@pytest.fixture(scope="module")
def engine(docker_host):
    with APIClient(docker_host) as client:
        yield client


@pytest.fixture(scope="module")
def image(engine):
    container = engine.create_container(IMAGE)
    image_id = engine.commit(container, "swarmpy/mounts", "test", changes="VOLUME /image/")["Id"]
    engine.remove_container(container)
    yield "swarmpy/mounts:test"
    engine.remove_image(image_id, force=True)


@pytest.fixture
async def docker_node(docker_runtime, engine, node_id, tmp_path, image):
    host = DockerHost(docker_runtime, engine, node_id, tmp_path, image)
    yield host
    await host.runtime.remove_all()
    for volume in engine.volumes({"name": node_id})["Volumes"] or ():
        engine.remove_volume(volume["Name"])


@pytest.mark.slow
@pytest.mark.engine
@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
async def test_docker_runtime(check, docker_node):
    await check(docker_node)


@check
async def changes_are_observed_at_every_kind_of_written_mount(host):
    for name in ("path", "device"):
        host.make_directory(f"{host.root}/{name}", ROW)
    volume = host.volume({"type": "none", "o": "bind", "device": f"{host.root}/device"})
    task = host.task(
        Mount(type=MOUNT_TYPE_BIND, source=f"{host.root}/path", target="/path/"),
        Mount(source=volume.spec.name, target="/volume"),
        Mount(type=MOUNT_TYPE_TMPFS, target="/memory"),
    )
    baseline = await host.runtime.data_baseline(await host.prepare(task, volume=volume))
    await host.runtime.start(task.id)
    assert not (await baseline.compare(())).ByteSize()
    for target in ("/image", "/path", "/volume", "/memory"):
        await host.write(task, target, {"row": b"2"})
    await host.stop(task)
    baseline = await host.runtime.data_baseline(task, await baseline.dump())
    assert sorted((await baseline.compare(())).files) == ["/image/row", "/path/row", "/volume/row"]
    assert len((await baseline.compare(["/image", "/path"])).files) == 2


@pytest.mark.slow
@pytest.mark.engine
async def test_a_volume_that_compose_left_with_other_options_is_refused(docker_node):
    volume = docker_node.volume(bind_options(f"{docker_node.root}/ignored"))
    docker_node.create_compose_volume(volume.spec.name, ROW)
    with pytest.raises(TaskRefused, match="exists with no driver_opts"):
        await docker_node.prepare(docker_node.task(named(volume)), (), volume)
