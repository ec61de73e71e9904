"""Filtering events by object id or name."""

import pytest

from swarmpy.core.model.events import event_matches, node_event, service_event, task_event
from tests.support.builders import node, service, service_spec, task

WEB = service("s1", service_spec("web"))
OF_TASK = task_event(task("t1", of=WEB, slot=2), "TaskFailed", "").event
OF_SERVICE = service_event(WEB, "RolloutPaused", "").event
OF_NODE = node_event(node("n1"), "NodeDown", "").event


@pytest.mark.parametrize(
    ("reference", "found"),
    [
        ("", [OF_TASK, OF_SERVICE, OF_NODE]),
        ("web", [OF_TASK, OF_SERVICE]),
        ("web.2", [OF_TASK]),
        ("t1", [OF_TASK]),
        ("s1", [OF_SERVICE]),
        ("n1", [OF_NODE]),
        ("web.1", []),
    ],
)
def test_events_are_found_by_id_by_name_and_by_the_service_of_their_task(
    reference: str, found: list[object]
) -> None:
    assert [e for e in (OF_TASK, OF_SERVICE, OF_NODE) if event_matches(e, reference)] == found
