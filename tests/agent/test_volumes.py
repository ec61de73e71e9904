"""The agent removes marked volumes once they are unused, and reports the removal."""

from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.types_pb2 import (
    TASK_STATE_PREPARING,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.agent.harness import AgentHarness, agent_test, task


def data(*, removing: bool = False) -> Volume:
    spec = VolumeSpec(name="data-db-0", scope=VOLUME_SCOPE_SLOT)
    return Volume(id="v0", spec=spec, node_ids=["n1"], removing=removing)


def with_data() -> Task:
    assigned = task()
    assigned.spec.containers[0].mounts.add(source="data", target="/data")
    assigned.volumes["data"] = "v0"
    return assigned


@agent_test
async def test_a_task_waits_for_the_volume_it_refers_to(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(with_data())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_PREPARING)
    await harness.clock.sleep(2)
    assert harness.manager.state("t1") == TASK_STATE_PREPARING
    harness.manager.assign(data())
    await harness.until_state("t1", TASK_STATE_RUNNING)
    assert harness.runtime.prepared["t1"].volumes["data"].id == "v0"
    assert harness.runtime.volumes == {"v0": "data-db-0"}


@agent_test
async def test_a_marked_volume_is_removed_once_unused_and_reported(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.manager.assign(data(), with_data())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    harness.manager.assign(data(removing=True))
    await harness.clock.sleep(5)
    assert harness.runtime.volumes == {"v0": "data-db-0"}
    assert harness.manager.volumes_removed == []
    stopped = with_data()
    stopped.desired_state = TASK_STATE_SHUTDOWN
    harness.manager.assign(stopped)
    await harness.until(lambda: harness.manager.volumes_removed)
    assert harness.runtime.volumes == {}
    assert harness.manager.volumes_removed == [["v0"]]


@agent_test
async def test_a_returning_node_removes_the_volume_and_reports_it_in_each_session(
    harness: AgentHarness,
) -> None:
    await harness.start_manager()
    harness.manager.assign(data(removing=True))
    harness.runtime.volumes["v0"] = "data-db-0"
    harness.start_agent()
    await harness.until(lambda: harness.manager.volumes_removed)
    assert harness.runtime.volumes == {}
    await harness.stop_manager()
    await harness.start_manager()
    await harness.until(lambda: len(harness.manager.volumes_removed) == 2)


@agent_test
async def test_an_unassigned_volume_is_not_removed(harness: AgentHarness) -> None:
    await harness.start_manager()
    harness.runtime.volumes["v9"] = "other-data"
    harness.start_agent()
    await harness.clock.sleep(10)
    assert harness.runtime.volumes == {"v9": "other-data"}


@agent_test
async def test_the_inventory_is_sent_on_change(harness: AgentHarness) -> None:
    harness.runtime.volumes["v0"] = "data"
    await harness.start_manager()
    harness.start_agent()
    await harness.clock.sleep(30)
    harness.runtime.volumes.clear()
    await harness.clock.sleep(30)
    assert harness.manager.inventories == [["v0"], []]


@agent_test
async def test_templates_in_labels_and_driver_options_are_expanded(harness: AgentHarness) -> None:
    volume = data()
    volume.spec.labels.update({"owner": "{{.Service.Name}}", "earlier": "not a {{template"})
    volume.spec.options["device"] = ":/export/{{.Task.Slot}}"
    await harness.start_manager()
    harness.manager.assign(volume, with_data())
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    spec = harness.runtime.prepared["t1"].volumes["data"].spec
    assert dict(spec.labels) == {"owner": "web", "earlier": "not a {{template"}
    assert dict(spec.options) == {"device": ":/export/1"}


@agent_test
async def test_expanded_driver_options_must_meet_the_pod_security_standard(
    harness: AgentHarness,
) -> None:
    volume, confined = data(), with_data()
    volume.spec.options.update({"type": "nfs", "o": '{{"bind"}}', "device": "/srv"})
    confined.pod_security = "baseline"
    await harness.start_manager()
    harness.manager.assign(volume, confined)
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_REJECTED)
    assert "violates PodSecurity" in harness.manager.statuses["t1"].error
