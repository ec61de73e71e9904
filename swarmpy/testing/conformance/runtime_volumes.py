"""Conformance suite for `interfaces.Runtime`: volumes."""

from __future__ import annotations

from swarmpy.errors import WrongState
from swarmpy.interfaces import Dependencies
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.testing.conformance.behaviour import Behaviour
from swarmpy.testing.conformance.runtime import GRACE_S, Bench, Promise, refuses


async def a_volume_outlives_its_task_and_goes_only_when_asked(bench: Bench) -> None:
    volume = Volume(id=f"{bench.node_id}v", spec=VolumeSpec(name="data-db-0"))
    volume.spec.scope = VOLUME_SCOPE_SLOT
    dependencies = Dependencies({}, {}, {}, {"data": volume})
    tasks = [bench.task(Behaviour()) for _ in range(2)]
    for task in tasks:
        task.spec.containers[0].mounts.add(source="data", target="/data")
        task.volumes["data"] = volume.id
        await bench.runtime.prepare(task, dependencies)
        await bench.runtime.start(task.id)
    await bench.runtime.stop(tasks[0].id, GRACE_S)
    await bench.runtime.remove(tasks[0].id)
    await refuses(WrongState, bench.runtime.remove_volume(volume))
    await bench.runtime.stop(tasks[1].id, GRACE_S)
    assert volume.id in await bench.runtime.volume_ids()
    for _ in range(2):
        await bench.runtime.remove_volume(volume)
    assert volume.id not in await bench.runtime.volume_ids()
    assert await bench.runtime.inspect(tasks[1].id) is None, "its container must be removed too"


async def removing_a_volume_kills_no_other_container_of_a_pod(bench: Bench) -> None:
    volume = Volume(id=f"{bench.node_id}v", spec=VolumeSpec(name="data-db-0"))
    volume.spec.scope = VOLUME_SCOPE_SLOT
    pod = bench.task(Behaviour())
    before = pod.spec.init_containers.add()
    before.CopyFrom(bench.container(Behaviour(exit_code=0)))
    before.name = "before"
    before.mounts.add(source="data", target="/data")
    pod.volumes["data"] = volume.id
    await bench.runtime.prepare(pod, Dependencies({}, {}, {}, {"data": volume}))
    await bench.runtime.start(pod.id, "main")
    await refuses(WrongState, bench.runtime.remove_volume(volume))
    assert (await bench.runtime.inspect_pod(pod.id))["main"].running
    await bench.runtime.stop(pod.id, 0)
    await bench.runtime.remove_volume(volume)


async def running_containers_of_the_slot_with_the_same_volume_conflict(bench: Bench) -> None:
    name = f"{bench.node_id}data"
    volume = Volume(id=f"{bench.node_id}v", spec=VolumeSpec(name=name))
    dependencies = Dependencies({}, {}, {}, {name: volume})
    old, new, other_slot, other_service, no_volume = (bench.task(Behaviour()) for _ in range(5))
    other_slot.slot, other_service.service_name = 2, "other"
    for task in (old, new, other_slot, other_service):
        task.spec.containers[0].mounts.add(source=name, target="/data")
        task.volumes[name] = volume.id
    for task in (old, new, other_slot, other_service, no_volume):
        await bench.runtime.prepare(task, dependencies)
    assert await bench.runtime.mount_conflicts(new.id) == [], "nothing runs yet"
    await bench.runtime.start(old.id)
    [conflict] = await bench.runtime.mount_conflicts(new.id)
    assert (conflict.task_id, conflict.node_id, conflict.source) == (old.id, bench.node_id, name)
    for task in (old, other_slot, other_service, no_volume):
        assert await bench.runtime.mount_conflicts(task.id) == []
    await bench.runtime.stop(old.id, 0)
    assert await bench.runtime.mount_conflicts(new.id) == []
    await bench.runtime.remove_volume(volume)


VOLUME_PROMISES: tuple[Promise, ...] = (
    a_volume_outlives_its_task_and_goes_only_when_asked,
    removing_a_volume_kills_no_other_container_of_a_pod,
    running_containers_of_the_slot_with_the_same_volume_conflict,
)
