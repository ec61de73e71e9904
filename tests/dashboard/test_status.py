"""The statuses that the dashboard derives from its cache, and when it derives them again."""

import pytest

from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.endpoints import endpoints_of
from swarmpy.dashboard.status import load_of, replicas_of, service_badge
from swarmpy.pb.objects_pb2 import Route, Task
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    PROTOCOL_TCP,
    PROTOCOL_UDP,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)
from tests.support import builders

NOW_MS = 1_000_000
SERVICE = builders.service(spec=builders.service_spec("web", replicas=1))
LOOP = {"task_id": "t0", "restarts": 5, "exit_code": 1}


def state_with(**fields) -> SwarmState:
    state, task = SwarmState(), builders.task(of=SERVICE, on="n1")
    task.MergeFrom(Task(**fields))
    for table, row in (("nodes", builders.node()), ("services", SERVICE), ("tasks", task)):
        state.put(table, row)
    return state


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"status": {"state": TASK_STATE_RUNNING}}, "healthy"),
        ({"status": {"state": TASK_STATE_RUNNING, "unready": True}}, "not ready"),
        ({"status": {"state": TASK_STATE_STARTING}, "created_at_ms": NOW_MS}, "starting"),
        ({"status": {"state": TASK_STATE_STARTING}}, "not ready"),
        ({"status": {"state": TASK_STATE_PENDING}, "pending_reason": "no node"}, "pending"),
        ({"status": {"state": TASK_STATE_FAILED}}, "failing"),
        ({"status": {"state": TASK_STATE_STARTING}, "previous": LOOP}, "failing"),
        (
            {"status": {"state": TASK_STATE_RUNNING, "started_at_ms": NOW_MS}, "previous": LOOP},
            "failing",
        ),
        (
            {"status": {"state": TASK_STATE_RUNNING, "started_at_ms": 1}, "previous": LOOP},
            "healthy",
        ),
    ],
)
def test_a_service_has_the_status_of_its_worst_task(fields: dict, expected: str) -> None:
    assert service_badge(state_with(**fields), SERVICE, NOW_MS).label == expected


def test_cached_summaries_follow_nodes_and_tasks() -> None:
    state = state_with(status={"state": TASK_STATE_RUNNING})
    assert replicas_of(state, SERVICE).ready == 1
    state.put("nodes", down := builders.node(state=NODE_STATE_DOWN))
    assert replicas_of(state, SERVICE).ready == 0
    assert state.derived(down, load_of).tones == {"bad": 1}
    state.remove("tasks", "t1")
    assert state.derived(down, load_of).tasks == []
    assert state.tasks_of(SERVICE) == []


def test_only_endpoints_that_a_browser_can_open_have_urls() -> None:
    state, service, node = (
        SwarmState(),
        builders.service(spec=SERVICE.spec),
        builders.node("fd00::1"),
    )
    node.description.ingress_ports[:] = [8000, 8443]
    service.ports.add(protocol=PROTOCOL_TCP, published=8080, target=80)
    service.ports.add(protocol=PROTOCOL_UDP, published=53, target=53)
    match = {"hosts": ["shop.example", "*.example"], "path": "/a b"}
    spec = {"matches": [match], "backends": [{"service": "web"}], "tls": {"cluster": True}}
    state.put("nodes", node)
    state.put("routes", Route(id="r1", spec=spec))
    assert {item["label"]: item["url"] for item in endpoints_of(state, service)} == {
        "shop.example/a b": "https://shop.example:8443/a%20b",
        "*.example/a b": "",
        "8080:80": "http://[fd00::1]:8080/",
        "53:53/udp": "",
    }
