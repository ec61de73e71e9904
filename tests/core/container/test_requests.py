"""Which connections a stopping task waits for, and for how long."""

from dataclasses import replace

import pytest

from swarmpy.core.container.drain import drain_step
from swarmpy.core.container.requests import OpenRequests, TcpConnection, open_requests
from swarmpy.core.container.step import ObservedState
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import NetworkAddress, Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN

STOPPING = Task(desired_state=TASK_STATE_SHUTDOWN, addresses=[NetworkAddress()])
UNROUTED = ObservedState(TaskStatus(state=TASK_STATE_RUNNING), stop_since_ms=0, unrouted_at_ms=0)


def connection(segments, received_ago_s, sent_ago_s, **more):
    fields = {"acknowledged_ago_s": min(received_ago_s, sent_ago_s), **more}
    return TcpConnection("10.0.0.2", 80, 40000, *segments, received_ago_s, sent_ago_s, **fields)


def waited_s(first, *, keeps_sending=False, stream_ports=()):
    """Return how long a task with a timeout of 30 s waits if the client sends nothing more."""
    for elapsed_s in range(30):
        now = replace(
            first,
            received_ago_s=first.received_ago_s + elapsed_s,
            sent_ago_s=first.sent_ago_s + (0 if keeps_sending else elapsed_s),
            acknowledged_ago_s=first.acknowledged_ago_s + elapsed_s,
        )
        traffic = TaskTraffic(stream_ports=stream_ports)
        requests = open_requests(OpenRequests(), [now], traffic, elapsed_s, 30)
        if drain_step(STOPPING, replace(UNROUTED, requests=requests), elapsed_s * 1000) is None:
            return elapsed_s
    return 30


CASES = {
    "a first request": (connection((1, 0), 2, 2), 30),
    "a download": (connection((1, 900), 50, 0, unsent_bytes=4096), 30),
    "a later request, or a WebSocket's pong": (connection((5, 4), 1, 3), 10),
    "a request right after a response": (connection((5, 4), 2, 2), 10),
    "a message that has had no response for long": (connection((5, 4), 40, 41), 0),
    "an idle keep-alive or database connection": (connection((5, 5), 4, 3), 0),
    "the same after a fast response": (connection((5, 5), 3, 3), 0),
    "the same with larger requests": (connection((9, 5), 3, 3, acknowledged_ago_s=2.96), 0),
    "a connection whose request is on its way": (connection((0, 0), 0, 0), 1),
    "a connection that was opened in advance": (connection((0, 0), 5, 5), 0),
    "an event stream between two events": (connection((1, 7), 20, 2), 0),
}


@pytest.mark.parametrize(("first", "expected_s"), CASES.values(), ids=CASES)
def test_the_wait_depends_on_who_sent_data_last(first, expected_s):
    assert waited_s(first) == expected_s


def test_a_response_that_is_still_being_produced_gets_the_whole_timeout():
    assert waited_s(connection((1, 7), 2, 0), keeps_sending=True) == 30
    assert waited_s(connection((1, 7), 25, 0), keeps_sending=True) == 30
    assert waited_s(connection((1, 7), 600, 0), keeps_sending=True) == 0


@pytest.mark.parametrize(
    ("transfer", "count"),
    [
        (connection((900, 1), 0.8, 31), 1),  # an upload after 100 Continue
        (connection((1, 900), 32, 0.9), 1),  # a response that is still being produced
        (connection((9, 9), 0.1, 0.2), 0),  # a WebSocket's pong
    ],
)
def test_a_transfer_is_awaited_to_the_end_and_counts_as_cut(transfer, count):
    requests = open_requests(OpenRequests(), [transfer], TaskTraffic(), 29, 30)
    step = drain_step(STOPPING, replace(UNROUTED, requests=requests), 29_000)
    assert (requests.count, step is not None) == (count, bool(count))


def test_a_stream_that_the_ingress_has_reported_is_not_awaited():
    assert waited_s(connection((5, 4), 1, 3), stream_ports={40000}) == 0


def test_a_request_that_a_router_and_a_socket_show_counts_once():
    download = connection((1, 900), 50, 0, unsent_bytes=4096)
    traffic = TaskTraffic(has_requests=True, request_ports=[download.client_port, 50000, 50000])
    assert open_requests(OpenRequests(), [download], traffic, 0, 30).count == 3


def test_a_connection_that_has_been_idle_brings_no_early_request():
    requests = OpenRequests(early=frozenset({40000}))
    for segments, expected in (((1, 0), {40000}), ((1, 1), set()), ((2, 0), set())):
        requests = open_requests(requests, [connection(segments, 2, 2)], TaskTraffic(), 0, 30)
        assert requests.early == expected
