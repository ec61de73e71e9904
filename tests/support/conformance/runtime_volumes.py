"""Conformance suite for `interfaces.Runtime`: volumes."""

import asyncio

from swarmpy.core.model.volumes import engine_name
from swarmpy.errors import TimedOut, WrongState
from swarmpy.interfaces import Dependencies, StoredVolume
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, VolumeSpec
from tests.support.conformance.behaviour import Behaviour
from tests.support.conformance.runtime import GRACE_S, SOON_S, Bench, Promise, refuses


async def stored(bench: Bench, volume: Volume) -> StoredVolume | None:
    """Return what the node lists under a volume's engine name."""
    listed = await bench.runtime.stored_volumes()
    return next((found for found in listed if found.name == engine_name(volume)), None)


def bound_plain_volume(bench: Bench, suffix: str = "v") -> Volume:
    spec = VolumeSpec(name=f"{bench.node_id}data")
    return Volume(
        id=f"{bench.node_id}{suffix}",
        spec=spec,
        binding=VOLUME_BINDING_BOUND,
        storage=bench.storage,
    )


async def _run_once(bench: Bench, volume: Volume, *, is_declared: bool = True) -> str:
    """Run a task that mounts a volume, and return the volume's identity afterwards."""
    task, name = bench.task(Behaviour()), volume.spec.name
    task.spec.containers[0].mounts.add(source=name, target="/data")
    declared = {name: volume} if is_declared else {}
    task.volumes.update(dict.fromkeys(declared, volume.id))
    await bench.runtime.prepare(task, Dependencies({}, {}, {}, declared))
    await bench.runtime.start(task.id)
    assert await bench.runtime.volume_data.in_use(volume)
    await bench.runtime.stop(task.id, 0)
    await bench.runtime.remove(task.id)
    return await bench.runtime.volume_identity(engine_name(volume))


async def an_identity_changes_only_when_the_volume_is_created_again(bench: Bench) -> None:
    volume = bound_plain_volume(bench)
    assert await bench.runtime.volume_identity(volume.spec.name) == ""
    first = await _run_once(bench, volume)
    assert first
    assert await _run_once(bench, volume) == first
    listed = await stored(bench, volume)
    assert listed is not None
    assert (listed.name, listed.identity) == (volume.spec.name, first)
    await bench.runtime.remove_volume(volume, first)
    assert await bench.runtime.volume_identity(volume.spec.name) == ""
    second = await _run_once(bench, volume)
    assert second not in {"", first}
    await bench.runtime.remove_volume(volume, second)


async def removing_a_volume_spares_a_later_one_of_its_name(bench: Bench) -> None:
    old, new = bound_plain_volume(bench, "old"), bound_plain_volume(bench, "new")
    old.identity = await _run_once(bench, old)
    await bench.runtime.remove_volume(old)
    new.identity = await _run_once(bench, new)
    await bench.runtime.remove_volume(old)
    await bench.runtime.remove_volume(old, old.identity)
    assert await bench.runtime.volume_identity(new.spec.name) == new.identity != old.identity
    await bench.runtime.remove_volume(new)
    assert await stored(bench, new) is None


async def an_undeclared_volume_is_listed_and_adopted(bench: Bench) -> None:
    volume = bound_plain_volume(bench)
    identity = await _run_once(bench, volume, is_declared=False)
    assert await stored(bench, volume) == StoredVolume(volume.spec.name, identity)
    assert await _run_once(bench, volume) == identity
    await bench.runtime.remove_volume(volume, identity)
    again = await _run_once(bench, volume, is_declared=False)
    assert again not in {"", identity}
    await bench.runtime.remove_volume(volume, again)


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
    assert volume.id in [found.volume_id for found in await bench.runtime.stored_volumes()]
    for _ in range(2):
        await bench.runtime.remove_volume(volume)
    assert await stored(bench, volume) is None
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


async def _prepared_on(bench: Bench, volume: Volume) -> str:
    task, name = bench.task(Behaviour()), volume.spec.name
    task.spec.containers[0].mounts.add(source=name, target="/data")
    task.volumes[name] = volume.id
    await bench.runtime.prepare(task, Dependencies({}, {}, {}, {name: volume}))
    return task.id


async def starts_stops_and_other_pauses_wait_for_a_pause(bench: Bench) -> None:
    runtime, volume = bench.runtime, bound_plain_volume(bench)
    running, later = await _prepared_on(bench, volume), await _prepared_on(bench, volume)
    await runtime.start(running)
    unrelated = await bench.running(Behaviour())
    pauses = await runtime.resumed(running)

    async def pause_again() -> None:
        async with runtime.paused([volume], GRACE_S):
            pass

    async with asyncio.TaskGroup() as group, runtime.paused([volume], GRACE_S):
        work = (runtime.stop(running, GRACE_S), runtime.start(later), pause_again())
        waiting = [group.create_task(one) for one in work]
        await runtime.stop(unrelated, GRACE_S)
        await asyncio.sleep(SOON_S)
        assert not any(one.done() for one in waiting)
    assert await runtime.resumed(running) != pauses
    ended = await runtime.wait(running)
    assert ended.code == 128 + 15, "it must have got its stop signal"
    await runtime.stop(later, 0)
    await runtime.remove_volume(volume)


async def a_pause_ends_at_its_limit(bench: Bench) -> None:
    runtime, volume = bench.runtime, bound_plain_volume(bench)
    task_id = await _prepared_on(bench, volume)
    await runtime.start(task_id)

    async def pause_for_long() -> None:
        async with runtime.paused([volume], SOON_S):
            await asyncio.sleep(GRACE_S)

    await refuses(TimedOut, pause_for_long())
    assert await bench.run(task_id, "echo", "up") == (b"up\n", 0)
    await runtime.stop(task_id, 0)
    await runtime.remove_volume(volume)


VOLUME_PROMISES: tuple[Promise, ...] = (
    starts_stops_and_other_pauses_wait_for_a_pause,
    a_pause_ends_at_its_limit,
    an_identity_changes_only_when_the_volume_is_created_again,
    removing_a_volume_spares_a_later_one_of_its_name,
    an_undeclared_volume_is_listed_and_adopted,
    a_volume_outlives_its_task_and_goes_only_when_asked,
    removing_a_volume_kills_no_other_container_of_a_pod,
    running_containers_of_the_slot_with_the_same_volume_conflict,
)
