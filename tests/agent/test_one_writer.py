"""A task does not start while an earlier container of its slot uses the same data."""

import pytest

from swarmpy.core.container.mount_conflicts import shared_source
from swarmpy.interfaces import Dependencies
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.agent.bed import on_one_machine, task
from tests.agent.test_neighbourhood import RING, neighbour


def writer(task_id, desired=TASK_STATE_RUNNING, *, source="data", slot=1, pod=False, **labels):
    """Return a task that mounts `source` and takes 8 s to stop."""
    made = task(task_id, desired, stop_s="8", **labels)
    made.slot, made.service_id = slot, f"service-of-{task_id}"
    kind = MOUNT_TYPE_BIND if source.startswith("/") else MOUNT_TYPE_VOLUME
    made.spec.containers[0].mounts.add(type=kind, source=source, target="/data")
    if pod:
        made.spec.container_restart = CONTAINER_RESTART_ALWAYS
    return made


async def begin(bed, old):
    await bed.start_manager()
    bed.manager.assign(old)
    bed.start_agent()
    await bed.until_state(old.id, TASK_STATE_RUNNING)


async def leave_running(bed, old):
    await bed.runtime.prepare(old, Dependencies({}, {}, {}))
    await bed.runtime.start(old.id)


async def until_new_runs_alone(bed):
    await bed.until(lambda: "new" in bed.runtime.running())
    assert bed.runtime.running() == {"new"}
    await bed.clock.sleep(5)
    assert bed.runtime.running() == {"new"}
    assert bed.manager.state("new") == TASK_STATE_RUNNING
    assert "waiting" not in bed.manager.statuses["new"].message


@pytest.mark.parametrize("pod", [False, True], ids=["task", "pod"])
@pytest.mark.parametrize("slot", [0, 1], ids=["global", "replicated"])
@pytest.mark.parametrize(("source", "kind"), [("data", "volume"), ("/srv/db", "host path")])
def test_a_replacement_waits_and_reports_why(source, kind, slot, pod):
    async def scenario(bed):
        same = {"source": source, "slot": slot, "pod": pod}
        await begin(bed, writer("old", **same))
        bed.manager.assign(writer("old", TASK_STATE_SHUTDOWN, **same), writer("new", **same))
        await bed.clock.sleep(5)
        status = bed.manager.statuses["new"]
        assert status.state == TASK_STATE_READY
        assert status.message == f"waiting for task old to stop: it still uses {kind} {source}"
        await until_new_runs_alone(bed)

    on_one_machine(scenario)()


@pytest.mark.parametrize("different", [{"source": "other"}, {"slot": 2}])
def test_other_data_or_another_slot_is_not_waited_for(different):
    async def scenario(bed):
        await begin(bed, writer("old"))
        bed.manager.assign(writer("old", TASK_STATE_SHUTDOWN), writer("new", **different))
        await bed.clock.sleep(1)
        assert bed.runtime.running() == {"old", "new"}

    on_one_machine(scenario)()


@on_one_machine
async def test_start_first_runs_both(bed):
    await begin(bed, writer("old"))
    bed.manager.assign(writer("new"))
    await bed.until_state("new", TASK_STATE_RUNNING)
    assert bed.runtime.running() == {"old", "new"}


@pytest.mark.parametrize("pod", [False, True], ids=["task", "pod"])
def test_a_container_that_is_still_starting_is_waited_for(pod):
    async def scenario(bed):
        await bed.start_manager()
        bed.manager.assign(writer("old", start_s="3", pod=pod))
        bed.start_agent()
        await bed.until_state("old", TASK_STATE_READY)
        stopped = writer("old", TASK_STATE_SHUTDOWN, start_s="3", pod=pod)
        bed.manager.assign(stopped, writer("new", pod=pod))
        await bed.until(bed.runtime.running)
        assert bed.runtime.running() == {"old"}
        await until_new_runs_alone(bed)

    on_one_machine(scenario)()


@on_one_machine
async def test_a_task_that_was_deleted_while_the_daemon_was_down_is_waited_for(bed):
    await begin(bed, writer("old"))
    await bed.stop_agent()
    bed.manager.forget_silently("tasks", "old")
    bed.manager.assign(writer("new"))
    bed.start_agent()
    await until_new_runs_alone(bed)


@on_one_machine
async def test_a_container_without_any_task_record_is_waited_for(bed):
    await leave_running(bed, writer("old"))
    await bed.start_manager()
    bed.manager.assign(writer("new"))
    bed.start_agent()
    await until_new_runs_alone(bed)


@on_one_machine
async def test_desired_states_from_disk_do_not_count_as_start_first(bed):
    await begin(bed, writer("old"))
    bed.manager.assign(writer("new", start_after_ms=int(bed.clock.now() * 1000) + 5000))
    await bed.until_state("new", TASK_STATE_READY)
    await bed.stop_agent()
    await bed.stop_manager()
    bed.start_agent()
    await bed.clock.sleep(20)
    assert bed.runtime.running() == {"old"}


@on_one_machine
async def test_a_container_of_a_previous_node_id_is_waited_for_with_a_remedy(bed):
    old = writer("old")
    old.node_id = "n0"
    await bed.start_manager()
    bed.start_agent()
    await bed.clock.sleep(1)  # after the sweep: the fake runtime does not filter by node
    await leave_running(bed, old)
    bed.manager.assign(writer("new"))
    await bed.clock.sleep(30)
    assert "node id n0" in bed.manager.statuses["new"].message
    assert "docker stop fake-old" in bed.manager.statuses["new"].message
    bed.runtime.kill("old")
    await until_new_runs_alone(bed)


@on_one_machine
async def test_a_live_node_that_shares_the_engine_is_not_waited_for(bed):
    bed.neighbours.set_keys(RING)
    neighbour(bed, 2)
    other = writer("other", slot=0)
    other.node_id = "n2"
    await bed.start_manager()
    bed.start_agent()
    await bed.clock.sleep(1)
    await leave_running(bed, other)
    bed.manager.assign(writer("new", slot=0))
    await bed.until_state("new", TASK_STATE_RUNNING)
    assert bed.runtime.running() == {"other", "new"}


@pytest.mark.parametrize(
    ("ours", "theirs", "shared"),
    [
        ("/srv/db", "/srv/db/", True),
        ("/srv/db/data", "/srv/db", True),
        ("/srv", "/srv/db", True),
        ("/srv/db", "/srv/db2", False),
        ("data", "/data", False),
    ],
)
def test_host_paths_overlap_with_their_parents(ours, theirs, shared):
    assert shared_source([ours], [theirs]) == (ours if shared else "")
