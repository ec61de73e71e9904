"""Conformance suite for `interfaces.Runtime`: live file updates, disk space and pull progress."""

from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Config
from swarmpy.pb.specs_pb2 import ConfigSpec
from swarmpy.pb.types_pb2 import FILE_CHANGE_LIVE, FileReference
from tests.support.conformance.behaviour import Behaviour
from tests.support.conformance.runtime import Bench, Promise


async def files_change_in_place_while_the_container_runs(bench: Bench) -> None:
    task = bench.task(Behaviour())
    live = FileReference(name="motd", target="/etc/app", on_change=FILE_CHANGE_LIVE)
    task.spec.containers[0].configs.append(live)
    await bench.runtime.refresh(task, _version(1))  # no-op: the container does not exist yet
    await bench.runtime.prepare(task, _version(1))
    started = await bench.runtime.start(task.id)
    for number in (2, 2, 3):
        await bench.runtime.refresh(task, _version(number))
    assert await bench.seen(task.id) == started


async def room_and_progress_are_told(bench: Bench) -> None:
    space = await bench.runtime.disk()
    assert space is None or 0 <= space.free_bytes <= space.total_bytes
    assert bench.runtime.progress("no-such-task") == ""


async def an_exited_container_outlives_its_files_and_is_listed(bench: Bench) -> None:
    task = bench.task(Behaviour())
    await bench.runtime.prepare(task, Dependencies({}, {}, {}))
    await bench.runtime.start(task.id)
    for is_running in (True, False):
        storage = await bench.runtime.storage(measure=not is_running)
        listed = [(item.task_id, item.running) for item in storage.containers]
        assert listed == [(task.id, is_running)]
        await bench.runtime.stop(task.id, 0)
        bench.runtime.remove_files(task.id)
    await bench.runtime.remove_image("sha256:" + "0" * 64)  # no-op: it does not exist


def _version(number: int) -> Dependencies:
    spec = ConfigSpec(name="motd", entries={"text": str(number).encode()})
    return Dependencies({"c": Config(id="c", spec=spec)}, {}, {}, newest={"configs/motd": "c"})


FILE_PROMISES: tuple[Promise, ...] = (
    files_change_in_place_while_the_container_runs,
    room_and_progress_are_told,
    an_exited_container_outlives_its_files_and_is_listed,
)
