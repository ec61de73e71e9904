"""The fake runtime's test controls for stored files. tests/conformance has its behaviour."""

import pytest

from swarmpy.pb.binds_pb2 import PATH_STATE_MISSING, PATH_STATE_PRESENT, NewPath
from swarmpy.pb.types_pb2 import Mount
from tests.conformance.test_mounts import ROW, SLOT, FakeHost, bind, bind_options, named
from tests.support.fakes.runtime.snapshots import FakePool
from tests.support.fakes.virtual_loop import run


def simulate(scenario):
    async def main(_rng):
        host = FakeHost()
        await scenario(host, host.runtime)

    run(main, seed=1)


def test_mounts_of_the_same_storage_give_the_same_object_from_the_start_on():
    async def scenario(host, runtime):
        seen, volume = [], host.volume(bind_options("/srv/db/"))
        runtime.on_start = lambda task: seen.append(runtime.files_at(task.id, "/data"))
        await host.run(host.task(bind("/srv/db", create=True)))
        await host.run(host.task(named(volume)), volume=volume)
        assert seen[0] is seen[1] is runtime.directories["/srv/db"]

    simulate(scenario)


def test_files_survive_a_power_loss_and_are_readable_without_the_engine():
    async def scenario(host, runtime):
        mounts = bind("/srv/db", create=True), Mount(source="db", target="/named")
        targets, old = ("/data", "/named", "/image"), await host.run(host.task(*mounts))
        for target in targets:
            await host.write(old, target, ROW)
        runtime.crash()
        runtime.available = False
        assert runtime.container(old.id).exit.interrupted
        assert [await host.read(old, target) for target in targets] == [ROW] * 3

        runtime.available = True
        await runtime.remove(old.id)
        new = await host.run(host.task(*mounts))
        assert [await host.read(new, target) for target in targets] == [ROW] * 3
        with pytest.raises(KeyError, match="no mount at /other"):
            runtime.files_at(new.id, "/other")
        with pytest.raises(KeyError, match="no container"):
            runtime.container(old.id)

    simulate(scenario)


def test_stored_files_include_data_that_was_left_behind_but_not_deleted_data():
    async def scenario(host, runtime):
        def names():
            return sorted(name for files in runtime.stored_files() for name in files)

        runtime.directories["/srv/db"] = {"directory": b""}
        runtime.volume_data.create_external("db")["volume"] = b""
        runtime.volume_snapshots.pools["v"] = FakePool({"1": {"snapshot": b""}})
        task = await host.run(host.task())
        await host.write(task, "/image", {"anonymous": b""})
        await runtime.remove(task.id)
        assert names() == ["anonymous", "directory", "snapshot", "volume"]

        await runtime.remove_anonymous_volumes(SLOT)
        runtime.volume_data.delete("db")
        assert names() == ["directory", "snapshot"]

    simulate(scenario)


def test_a_sub_path_is_a_live_view_of_its_volume():
    async def scenario(host, runtime):
        part = Mount(source="db", target="/part", sub_path="wal")
        task = await host.prepare(host.task(Mount(source="db", target="/data"), part))
        runtime.files_at(task.id, "/data")["other"] = b""
        runtime.files_at(task.id, "/part").update(ROW)
        assert runtime.files_at(task.id, "/part") is runtime.files_at(task.id, "/part")
        assert runtime.files_at(task.id, "/part") == ROW
        assert runtime.files_at(task.id, "/data") == {"other": b"", "wal/row": b"1"}

    simulate(scenario)


@pytest.mark.parametrize("attribute", ["paths", "directories"])
def test_a_created_path_is_deleted_through_either_attribute(attribute):
    async def scenario(host, runtime):
        await runtime.create_path(NewPath(path="/srv/db"))
        getattr(runtime, attribute).clear()
        assert await host.states("/srv/db") == [PATH_STATE_MISSING]

    simulate(scenario)


def test_a_path_that_is_assumed_to_exist_stays_present_when_it_is_mounted():
    async def scenario(host, runtime):
        runtime.has_other_paths = True
        assert await host.read(await host.run(host.task(bind("/srv/db"))), "/data") == {}
        assert await host.states("/srv/db") == [PATH_STATE_PRESENT]

    simulate(scenario)


def test_labels_and_variables_override_the_settings_of_the_image():
    async def scenario(host, runtime):
        runtime.settings_of = lambda _spec: dict.fromkeys("abc", "image")
        task = host.task()
        task.spec.containers[0].labels["fake.a"] = "label"
        task.spec.containers[0].environment["fake.b"] = "variable"
        container = runtime.container((await host.prepare(task)).id)
        found = [container.label(name, "default") for name in "abcd"]
        assert found == ["label", "variable", "image", "default"]

    simulate(scenario)
