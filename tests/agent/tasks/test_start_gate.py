"""A task does not start while an earlier container of its slot uses the same data."""

import pytest

from swarmpy.core.storage.writers import shared_source
from swarmpy.interfaces import Dependencies
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.agent.harness import agent_test, task
from tests.agent.network.test_gossip_sync import RING, add_member


def writer(task_id, desired=TASK_STATE_RUNNING, *, source="data", slot=1, pod=False, **labels):
    """Return a task that mounts `source` and takes 8 s to stop."""
    assigned = task(task_id, desired, stop_s="8", **labels)
    assigned.slot, assigned.service_id = slot, f"service-of-{task_id}"
    kind = MOUNT_TYPE_BIND if source.startswith("/") else MOUNT_TYPE_VOLUME
    assigned.spec.containers[0].mounts.add(type=kind, source=source, target="/data")
    if pod:
        assigned.spec.container_restart = CONTAINER_RESTART_ALWAYS
    return assigned


async def begin(harness, old):
    await harness.start_manager()
    harness.manager.assign(old)
    harness.start_agent()
    await harness.until_state(old.id, TASK_STATE_RUNNING)


async def leave_running(harness, old):
    await harness.runtime.prepare(old, Dependencies({}, {}, {}))
    await harness.runtime.start(old.id)


async def until_new_runs_alone(harness):
    await harness.until(lambda: "new" in harness.runtime.running())
    assert harness.runtime.running() == {"new"}
    await harness.clock.sleep(5)
    assert harness.runtime.running() == {"new"}
    assert harness.manager.state("new") == TASK_STATE_RUNNING
    assert "waiting" not in harness.manager.statuses["new"].message


@pytest.mark.parametrize("pod", [False, True], ids=["task", "pod"])
@pytest.mark.parametrize("slot", [0, 1], ids=["global", "replicated"])
@pytest.mark.parametrize(("source", "kind"), [("data", "volume"), ("/srv/db", "host path")])
def test_a_replacement_waits_and_reports_why(source, kind, slot, pod):
    async def scenario(harness):
        same = {"source": source, "slot": slot, "pod": pod}
        await begin(harness, writer("old", **same))
        harness.manager.assign(writer("old", TASK_STATE_SHUTDOWN, **same), writer("new", **same))
        await harness.clock.sleep(5)
        status = harness.manager.statuses["new"]
        assert status.state == TASK_STATE_READY
        assert status.message == f"waiting for task old to stop: it still uses {kind} {source}"
        await until_new_runs_alone(harness)

    agent_test(scenario)()


@pytest.mark.parametrize("different", [{"source": "other"}, {"slot": 2}])
def test_other_data_or_another_slot_is_not_waited_for(different):
    async def scenario(harness):
        await begin(harness, writer("old"))
        harness.manager.assign(writer("old", TASK_STATE_SHUTDOWN), writer("new", **different))
        await harness.clock.sleep(1)
        assert harness.runtime.running() == {"old", "new"}

    agent_test(scenario)()


@agent_test
async def test_start_first_runs_both(harness):
    await begin(harness, writer("old"))
    harness.manager.assign(writer("new"))
    await harness.until_state("new", TASK_STATE_RUNNING)
    assert harness.runtime.running() == {"old", "new"}


@pytest.mark.parametrize("pod", [False, True], ids=["task", "pod"])
def test_a_container_that_is_still_starting_is_waited_for(pod):
    async def scenario(harness):
        await harness.start_manager()
        harness.manager.assign(writer("old", start_s="3", pod=pod))
        harness.start_agent()
        await harness.until_state("old", TASK_STATE_READY)
        stopped = writer("old", TASK_STATE_SHUTDOWN, start_s="3", pod=pod)
        harness.manager.assign(stopped, writer("new", pod=pod))
        await harness.until(harness.runtime.running)
        assert harness.runtime.running() == {"old"}
        await until_new_runs_alone(harness)

    agent_test(scenario)()


@agent_test
async def test_a_task_that_was_deleted_while_the_daemon_was_down_is_waited_for(harness):
    await begin(harness, writer("old"))
    await harness.stop_agent()
    harness.manager.unassign_silently("tasks", "old")
    harness.manager.assign(writer("new"))
    harness.start_agent()
    await until_new_runs_alone(harness)


@agent_test
async def test_a_container_without_any_task_record_is_waited_for(harness):
    await leave_running(harness, writer("old"))
    await harness.start_manager()
    harness.manager.assign(writer("new"))
    harness.start_agent()
    await until_new_runs_alone(harness)


@agent_test
async def test_desired_states_from_disk_do_not_count_as_start_first(harness):
    await begin(harness, writer("old"))
    harness.manager.assign(writer("new", start_after_ms=int(harness.clock.now() * 1000) + 5000))
    await harness.until_state("new", TASK_STATE_READY)
    await harness.stop_agent()
    await harness.stop_manager()
    harness.start_agent()
    await harness.clock.sleep(20)
    assert harness.runtime.running() == {"old"}


@agent_test
async def test_a_container_of_a_previous_node_id_is_waited_for_with_a_remedy(harness):
    old = writer("old")
    old.node_id = "n0"
    await harness.start_manager()
    harness.start_agent()
    await harness.clock.sleep(1)  # after the sweep: the fake runtime does not filter by node
    await leave_running(harness, old)
    harness.manager.assign(writer("new"))
    await harness.clock.sleep(30)
    assert "node id n0" in harness.manager.statuses["new"].message
    assert "docker stop fake-old" in harness.manager.statuses["new"].message
    harness.runtime.kill("old")
    await until_new_runs_alone(harness)


@agent_test
async def test_a_live_node_that_shares_the_engine_is_not_waited_for(harness):
    harness.membership.set_keys(RING)
    add_member(harness, 2)
    other = writer("other", slot=0)
    other.node_id = "n2"
    await harness.start_manager()
    harness.start_agent()
    await harness.clock.sleep(1)
    await leave_running(harness, other)
    harness.manager.assign(writer("new", slot=0))
    await harness.until_state("new", TASK_STATE_RUNNING)
    assert harness.runtime.running() == {"other", "new"}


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
