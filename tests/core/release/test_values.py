"""Old and new values in the fields of two specs, and the stored form of a record."""

import pytest

from swarmpy.core.release.history import is_good, is_release, release_at
from swarmpy.core.release.merge import with_variable_changes
from swarmpy.core.release.values import (
    Replacement,
    returning_values,
    unapplied_variables,
    with_new_values,
)
from swarmpy.pb.objects_pb2 import StackRevision
from swarmpy.pb.specs_pb2 import StackSpec
from tests.core.release.make_golden import GOLDEN
from tests.support.builders import service_spec, task_spec


@pytest.mark.parametrize(
    ("earlier", "current", "old", "new", "expected"),
    [
        ("old", "new", "old", "new", "new"),
        ("pg://pg:pg@db", "pg://pg:s3@db", "pg", "s3", "pg://pg:s3@db"),
        ("port=8001", "port=8001", "1", "2", "port=8001"),
        ("host-a:old", "host-b:new", "old", "new", "host-a:old"),
        ("level=info", "level=debug", "", "debug", "level=debug"),
        ("a=info", "b=debug", "", "debug", "a=info"),
        ("old", "", "old", "", "old"),
    ],
)
def test_a_field_gets_today_s_text_if_only_a_value_differs(earlier, current, old, new, expected):
    assert with_new_values(earlier, current, [Replacement("KEY", old, new)]) == expected


def stack(*names, replicas=1, **environment):
    services = [service_spec(name, replicas=replicas, task=task_spec("web")) for name in names]
    for service in services:
        service.task.containers[0].environment.update(environment)
    return StackSpec(name="shop", services=services)


def test_variables_change_only_their_fields_and_bring_back_no_removed_service():
    earlier = stack("web", "removed", KEY="1", GONE="1")
    running = stack("web", replicas=3, KEY="1", GONE="1", OWN="x")
    merged = with_variable_changes(running, stack("web", "removed", KEY="2"), [earlier])
    assert merged == stack("web", replicas=3, KEY="2", OWN="x")


def test_a_stored_record_is_read():
    record, release = StackRevision.FromString(GOLDEN.read_bytes()), StackRevision(number=2)
    assert (is_release(record), is_good(record)) == (False, False)
    assert release_at([release, record], 4) is release
    assert (record.stopped_names, record.spec.services[0].replicated.replicas) == (["shop_web"], 3)
    assert list(unapplied_variables(record, {"TAG": "2", "UNUSED": "1"})) == ["TAG"]


@pytest.mark.parametrize(
    ("earlier", "today", "returns"),
    [
        ("--signup=on --old", "--signup=off --new", True),
        ("--connections --old", "--signup=off --new", False),
        ("--cache=on --old", "--new", False),
        ("--cache=on --old", "--cache=on --signup=off", False),
    ],
)
def test_a_short_value_returns_only_in_place_of_the_new_one(earlier, today, returns):
    def stack(text):
        container = {"name": "web", "environment": {"OPTIONS": text}}
        return StackSpec(services=[{"name": "s_web", "task": {"containers": [container]}}])

    found = returning_values(stack(earlier), stack(today), [Replacement("SIGNUP", "on", "off")])
    assert found == ({"SIGNUP"} if returns else set())
