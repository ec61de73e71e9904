"""Kubernetes clients see the state of pods on a down node as unknown."""

from typing import Any

import pytest

from swarmpy.client.streams import Changes
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import POD_COLUMNS
from swarmpy.kubernetes.encode.pods.pod import pods
from swarmpy.kubernetes.encode.workload import daemon_sets
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_COMPLETE,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TaskState,
)
from tests.support import builders


def swarm(state: TaskState.ValueType = TASK_STATE_RUNNING) -> ClusterView:
    """Return a view with a task on each of two nodes. The second is down, its task in `state`."""
    agent = builders.service(spec=builders.service_spec("agent", replicas=None))
    rows: list[Any] = [agent, builders.node("n1"), builders.node("n2", state=NODE_STATE_DOWN)]
    for node_id, task_state in (("n1", TASK_STATE_RUNNING), ("n2", state)):
        task = builders.task(f"agent{node_id}", of=agent, on=node_id, state=task_state)
        task.slot = 0
        rows.append(task)
    cache = ObjectCache()
    cache.take(Changes(1, True, tuple(rows), ()))
    return ClusterView(cache)


def ready_and_status(pod: Object) -> tuple[str, str]:
    by_title = {column.header: column.cell(pod, 0.0) for column in POD_COLUMNS}
    return by_title["READY"], by_title["STATUS"]


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (TASK_STATE_RUNNING, ("0/1", "Unknown")),
        (TASK_STATE_PENDING, ("0/1", "Pending")),
        (TASK_STATE_COMPLETE, ("0/1", "Completed")),
    ],
    ids=["running", "pending", "completed"],
)
def test_a_pod_on_a_node_that_is_down(
    state: TaskState.ValueType, expected: tuple[str, str]
) -> None:
    assert [ready_and_status(pod) for pod in pods(swarm(state))] == [("1/1", "Running"), expected]


def test_the_pod_conditions_are_unknown() -> None:
    _, lost = pods(swarm())
    conditions = {obj["type"]: obj["status"] for obj in lost["status"]["conditions"]}
    assert conditions == {
        "PodScheduled": "True",
        "Initialized": "True",
        "ContainersReady": "Unknown",
        "Ready": "Unknown",
    }
    assert lost["status"]["reason"] == "NodeLost"


def test_a_daemon_set_does_not_count_the_pod_as_ready() -> None:
    (status,) = (obj["status"] for obj in daemon_sets(swarm()))
    assert (status["desiredNumberScheduled"], status["numberReady"]) == (2, 1)
