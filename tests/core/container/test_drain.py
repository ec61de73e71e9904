"""A last task serves while it waits for long requests, and then drains the later ones."""

import pytest

from swarmpy.core.container.drain import drain_step
from swarmpy.core.container.requests import OpenRequests
from swarmpy.core.container.step import ObservedState, Report, Wait
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, PortConfig

STOPPING = Task(desired_state=TASK_STATE_SHUTDOWN, ports=[PortConfig(target=80)])
EARLY, LATER = 40000, 40001


def decide(elapsed_s, routed, *, early=None, is_serving=False, unready=False, **changes):
    status = TaskStatus(state=TASK_STATE_RUNNING, serves_while_draining=is_serving, unready=unready)
    requests = OpenRequests(routed, early=None if early is None else frozenset(early))
    fields = {"is_traffic_held": True, "has_leader": True, "unrouted_at_ms": 0, **changes}
    observed = ObservedState(status, stop_since_ms=0, requests=requests, **fields)
    match drain_step(STOPPING, observed, int(elapsed_s * 1000)):
        case Report(new):
            return "serve" if new.serves_while_draining else "leave"
        case Wait():
            return "wait"
    return "stop"


@pytest.mark.parametrize(
    ("elapsed_s", "routed", "changes", "expected"),
    [
        (0.2, [EARLY], {}, "wait"),
        (0.6, [], {}, "stop"),
        (0.6, [EARLY], {}, "serve"),
        (0.6, [EARLY], {"is_traffic_held": False}, "wait"),
        (0.6, [EARLY], {"has_leader": False}, "wait"),
        (0.6, [EARLY], {"unready": True}, "wait"),
        (30, [EARLY], {}, "stop"),
    ],
)
def test_it_returns_to_the_routes_only_if_a_long_request_holds_up_others(
    elapsed_s, routed, changes, expected
):
    assert decide(elapsed_s, routed, **changes) == expected


@pytest.mark.parametrize(
    ("elapsed_s", "routed", "expected"),
    [(29, [EARLY, LATER], "wait"), (5, [LATER], "leave"), (30, [EARLY], "leave")],
)
def test_it_serves_until_the_early_requests_end_or_time_out(elapsed_s, routed, expected):
    assert decide(elapsed_s, routed, early=[EARLY], is_serving=True) == expected


@pytest.mark.parametrize(
    ("elapsed_s", "routed", "expected"),
    [(1, [], "wait"), (2, [EARLY], "stop"), (29, [EARLY, LATER], "wait"), (30, [LATER], "stop")],
)
def test_the_second_drain_waits_for_the_routes_and_the_later_requests(elapsed_s, routed, expected):
    assert decide(elapsed_s, routed, early=[EARLY]) == expected
