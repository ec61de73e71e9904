"""For any update config, a drain stays within the update's budget and finishes."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarmpy.core.model.actions import SetDesiredState, removal_steps
from swarmpy.core.model.task import is_live
from swarmpy.core.orchestrator.replicated import reconcile
from swarmpy.core.update.strategies import budgets
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    TASK_STATE_PENDING,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
    Budget,
    UpdateConfig,
)
from tests.core.toy_cluster import ToyCluster
from tests.support import builders
from tests.support.builders import service_spec
from tests.support.examples import examples

BATCHES = st.builds(
    UpdateConfig,
    parallelism=st.integers(1, 3),
    order=st.sampled_from([UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST]),
)
SIZES = st.one_of(
    st.builds(Budget, count=st.integers(0, 3)),
    st.builds(Budget, ratio=st.sampled_from([0, 0.25, 0.5, 1])),
)
BUDGETS = st.builds(UpdateConfig, max_surge=SIZES, max_unavailable=SIZES)


def max_unavailable(config: UpdateConfig, size: int) -> int:
    if config.HasField("max_surge"):
        return budgets(config, size)[1]
    return 0 if config.order == UPDATE_ORDER_START_FIRST else config.parallelism


@given(
    replicas=st.integers(1, 6),
    update=st.one_of(BATCHES, BUDGETS),
    drained=st.sets(st.sampled_from(["n1", "n2", "n3"]), min_size=1, max_size=2),
)
@settings(max_examples=examples(60), deadline=None)
def test_a_drain_respects_the_update_budget_and_finishes(
    replicas: int, update: UpdateConfig, drained: set[str]
) -> None:
    cluster, spec = ToyCluster(), service_spec("web", replicas=replicas)
    spec.update.CopyFrom(update)
    cluster.deploy(spec)
    cluster.settle(10_000)
    least = replicas - max_unavailable(update, replicas)

    def enough_serve(cluster: ToyCluster) -> None:
        assert len({task.slot for task in cluster.running()}) >= least

    cluster.on_commit = enough_serve
    for node_id in drained:
        with cluster.node(node_id) as row:
            row.spec.availability = AVAILABILITY_DRAIN
    cluster.settle()
    assert not [task for task in cluster.tasks() if task.node_id in drained and is_live(task)]
    assert len(cluster.running()) == replicas


def test_a_cancelled_drain_removes_the_replacement_that_found_no_node() -> None:
    service, node = builders.service(), builders.node("n1")
    service.spec.update.order = UPDATE_ORDER_START_FIRST
    old = builders.task("t1", of=service, on="n1", state=TASK_STATE_RUNNING)
    new = builders.task("t2", of=service, state=TASK_STATE_PENDING)
    new.pending_reason = "no suitable node"
    [removal] = removal_steps([new])
    for availability, actions in ((AVAILABILITY_DRAIN, ()), (AVAILABILITY_ACTIVE, removal)):
        node.spec.availability = availability
        assert reconcile(service, [old, new], {"n1": node}, 0).actions == actions


@pytest.mark.parametrize("is_evicted", [False, True])
def test_a_replacement_beside_two_running_tasks_is_stopped_once(is_evicted: bool) -> None:
    service, nodes = builders.service(), {"n1": builders.node("n1")}
    old = [builders.task(x, of=service, on="n1", state=TASK_STATE_RUNNING) for x in ("t1", "t2")]
    new = builders.task("t3", of=service, on="n1", state=TASK_STATE_STARTING)
    if is_evicted:
        new.eviction.reason = "was evicted through the API"
    actions = reconcile(service, [*old, new], nodes, 0).actions
    state = TASK_STATE_SHUTDOWN if is_evicted else TASK_STATE_REMOVE
    assert [x for x in actions if isinstance(x, SetDesiredState)] == [SetDesiredState("t3", state)]
