"""Warnings about mounts that start empty."""

import pytest

from swarmpy.core.findings.finding import kind_name
from swarmpy.core.storage.changes import DataChange, data_warnings
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME
from tests.support import builders


def test_the_second_attempt_of_a_rename_also_warns_of_the_anonymous_volume():
    task = builders.task_spec()
    task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, target="/data")
    rows = {x: builders.service(x, builders.service_spec(x, task=task)) for x in ("old", "new")}
    rows["old"].retirement.SetInParent()
    kept = [Volume(anonymous={"workload": x, "target": "/data", "slot": 1}) for x in rows]
    change = DataChange(rows, {"new": rows["new"]}, {}.get, {}.get, kept, {}, ())
    assert [kind_name(one) for one in data_warnings(change)] == ["SuccessorStartsEmpty"]


def services(sources):
    """Return services that each mount a volume at /data, or nothing if its source is None."""
    rows = {}
    for name, source in sources.items():
        task = builders.task_spec()
        if source is not None:
            task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source=source, target="/data")
        rows[name] = builders.service(name, builders.service_spec(name, task=task))
    return rows


def findings(before, after, *kept):
    change = DataChange(services(before), services(after), {}.get, {}.get, kept, {}, ())
    return list(data_warnings(change))


def anonymous_volume(**state):
    return Volume(anonymous={"workload": "db", "target": "/data", "slot": 1, **state})


@pytest.mark.parametrize(
    ("mounted", "remedies"), [(False, []), (True, ["it had no files when its node last reported"])]
)
def test_a_volume_with_only_directories_is_not_recommended(mounted, remedies):
    volume = anonymous_volume(only_directories=True, mounted=mounted)
    assert [one.remedy for one in findings({"db": ""}, {"db": "data"}, volume)] == remedies


@pytest.mark.parametrize(
    ("after", "left"),
    [
        ({"db2": "two", "cache": "two"}, {"one"}),
        ({"db2": "two", "cache2": "two"}, {"one"}),
        ({"db2": "one", "cache2": "two"}, set()),
        ({"cache2": "two"}, set()),
    ],
)
def test_a_renamed_service_that_switches_to_the_volume_of_another_leaves_its_data(after, left):
    found = findings({"db": "one", "cache": "two"}, after)
    assert {one.facts["previous"] for one in found if kind_name(one) == "StartsEmpty"} == left


@pytest.mark.parametrize(("source", "depends_on_image"), [(None, True), ("data", False)])
def test_a_path_without_a_mount_may_keep_its_anonymous_volume(source, depends_on_image):
    risk = findings({"db": ""}, {"db": source}, anonymous_volume())[0]
    assert kind_name(risk) == "AnonymousDataLeft"
    assert ("unless its image has that VOLUME" in risk.message) == depends_on_image
