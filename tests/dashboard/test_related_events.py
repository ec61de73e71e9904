"""Which events a service, a task and a node show in their graphs and lists."""

import pytest

from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.related_events import events_of
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Route, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.support import builders


@pytest.fixture
def state():
    state = SwarmState()
    web = builders.service("web-id", builders.service_spec("web"))
    web.stack_id = "stack"
    task = builders.task("task", of=web, on="n1", state=TASK_STATE_RUNNING)
    task.created_at_ms = 10
    state.put("services", web)
    state.put("tasks", task)
    state.put("nodes", builders.node("n1"))
    for name in ("web", "other"):
        spec = {"backends": [{"service": name}], "tls": {"secret": f"{name}-tls"}}
        state.put("routes", Route(id=f"{name}-route", spec=spec))
        state.put("volumes", Volume(id=f"{name}-volume", service_id=f"{name}-id"))

    def warn(event_id, **fields):
        fields = {"object_id": event_id, "created_at_ms": 20} | fields
        state.put("events", Event(id=event_id, level=EVENT_LEVEL_WARNING, **fields))

    for name in ("web", "other"):
        warn(f"{name}-id", object_name=name)
        warn(f"{name}-route")
        warn(f"{name}-volume")
        warn(f"{name}-certificate", kind="certificate", object_name=f"{name}-tls")
    for object_id in ("stack", "other-stack", "n1", "n2"):
        warn(object_id)
    warn("n1-before-the-task", object_id="n1", created_at_ms=5)
    warn("swarm", kind="cluster")
    warn("task", service_name="web")
    warn("sibling", service_name="web")
    return state


OF_THE_TASK = {
    "task",
    "web-id",
    "web-route",
    "web-volume",
    "web-certificate",
    "stack",
    "n1",
    "swarm",
}


@pytest.mark.parametrize(
    ("reference", "expected"),
    [
        ("web", OF_THE_TASK | {"sibling"}),
        ("web-id", OF_THE_TASK | {"sibling"}),
        ("task", OF_THE_TASK),
        ("n1", {"n1", "n1-before-the-task", "swarm"}),
    ],
)
def test_an_object_has_the_events_of_what_it_depends_on_and_no_others(state, reference, expected):
    assert {event.id for event in events_of(state, reference)} == expected
