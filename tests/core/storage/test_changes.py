"""Warnings about mounts that start empty."""

from swarmpy.core.storage.changes import DataChange, data_warnings
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME
from swarmpy.testing import builders


def test_the_second_attempt_of_a_rename_also_warns_of_the_anonymous_volume():
    task = builders.task_spec()
    task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, target="/data")
    rows = {x: builders.service(x, builders.service_spec(x, task=task)) for x in ("old", "new")}
    rows["old"].retirement.SetInParent()
    kept = [Volume(anonymous={"workload": x, "target": "/data", "slot": 1}) for x in rows]
    change = DataChange(rows, {"new": rows["new"]}, {}.get, {}.get, kept, {}, ())
    assert [one.code for one in data_warnings(change)] == ["SuccessorStartsEmpty"]
