"""The drain warning lists exactly the volumes that would be empty on another node."""

import pytest

from swarmpy.core.model.volumes import volumes_empty_elsewhere
from swarmpy.pb.objects_pb2 import Service, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, VOLUME_SCOPE_SLOT, VolumeSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from tests.support import builders

NODE_SCOPED = VolumeSpec(name="data")


def task_with_volume(**changes: int) -> Task:
    row = builders.task(on="n1", state=TASK_STATE_RUNNING)
    row.spec.containers[0].mounts.add(source="data", target="/d")
    row.volumes["data"] = "v1"
    for field, value in changes.items():
        setattr(row, field, value)
    return row


def undeclared() -> Task:
    row = task_with_volume()
    row.volumes.clear()
    return row


@pytest.mark.parametrize(
    ("spec", "task", "expected"),
    [
        (NODE_SCOPED, task_with_volume(), {"data": "web"}),
        (VolumeSpec(name="other"), undeclared(), {"data": "web"}),
        (VolumeSpec(name="data", options={"type": "nfs"}), task_with_volume(), {}),
        (VolumeSpec(name="data", driver="rexray"), task_with_volume(), {}),
        (VolumeSpec(name="data", scope=VOLUME_SCOPE_PINNED), task_with_volume(), {}),
        (VolumeSpec(name="data-db-0", scope=VOLUME_SCOPE_SLOT), task_with_volume(), {}),
        (NODE_SCOPED, builders.task(on="n1"), {}),
        (NODE_SCOPED, task_with_volume(slot=0), {}),
        (NODE_SCOPED, task_with_volume(desired_state=TASK_STATE_SHUTDOWN), {}),
    ],
    ids=["declared", "undeclared", "nfs", "another driver", "pinned", "slot", "unused",
         "global", "stopping"],
)  # fmt: skip
def test_volumes_that_would_be_empty_elsewhere(
    spec: VolumeSpec, task: Task, expected: dict[str, str]
) -> None:
    assert (
        volumes_empty_elsewhere([Volume(id="v1", spec=spec, node_ids=["n1"])], [task]) == expected
    )


@pytest.mark.parametrize(("stopped", "replicas"), [(True, 2), (True, 0), (False, 2)])
def test_a_stopped_service_counts_without_tasks(stopped: bool, replicas: int) -> None:
    spec = builders.service_spec("web", replicas=replicas, task=task_with_volume().spec)
    rows = [Volume(id="v1", spec=NODE_SCOPED, node_ids=["n1"])]
    found = volumes_empty_elsewhere(rows, [], [Service(spec=spec, stopped=stopped)])
    assert found == ({"data": "web"} if stopped and replicas else {})
