"""Taints block scheduling, tolerations allow it, and no-execute taints evict tasks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.model.actions import CreateTask, SetDesiredState
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.orchestrator.eviction import eviction_reason, is_eligible_node
from swarmpy.core.orchestrator.replicated import reconcile
from swarmpy.core.scheduler.taint import (
    blocking_taints,
    count_soft_taints,
    format_taint,
    taint_eviction,
    toleration_rules,
)
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_NO_SCHEDULE,
    TAINT_EFFECT_PREFER_NO_SCHEDULE,
    TASK_STATE_RUNNING,
    TOLERATION_OPERATOR_EXISTS,
    Taint,
    TaintEffect,
    Toleration,
)
from tests.core.pick import pick
from tests.core.scheduler.placement_builders import node
from tests.core.toy_cluster import ToyCluster
from tests.support import builders

NO_SCHEDULE = TAINT_EFFECT_NO_SCHEDULE
NO_EXECUTE = TAINT_EFFECT_NO_EXECUTE
PREFER = TAINT_EFFECT_PREFER_NO_SCHEDULE
EXISTS = TOLERATION_OPERATOR_EXISTS
SINCE_MS = 1_000_000


def tainted(effect: TaintEffect.ValueType, node_id: str = "a") -> Node:
    row = node(node_id)
    row.spec.taints.add(key="use", value="db", effect=effect, since_ms=SINCE_MS)
    return row


@pytest.mark.parametrize(
    ("toleration", "covers"),
    [
        (Toleration(key="use", value="db"), True),
        (Toleration(key="use", value="web"), False),
        (Toleration(key="use"), False),
        (Toleration(key="use", operator=EXISTS), True),
        (Toleration(operator=EXISTS), True),
        (Toleration(key="other", operator=EXISTS), False),
        (Toleration(key="use", value="db", effect=NO_EXECUTE), True),
        (Toleration(key="use", value="db", effect=NO_SCHEDULE), False),
        (Toleration(key="use", value="db", stay_s=60), False),
    ],
)
def test_a_matching_toleration_allows_scheduling(toleration: Toleration, covers: bool) -> None:
    row = tainted(NO_EXECUTE)
    tolerated = toleration_rules(Placement(tolerations=[toleration]))
    assert (blocking_taints(tolerated, row) == []) is covers
    spec = builders.task_spec()
    spec.placement.tolerations.append(toleration)
    assert is_eligible_node(spec, row) is covers


@pytest.mark.parametrize(
    ("effect", "refuses", "is_soft", "evicts"),
    [
        (NO_SCHEDULE, True, False, False),
        (PREFER, False, True, False),
        (NO_EXECUTE, True, False, True),
    ],
    ids=["no-schedule", "prefer-no-schedule", "no-execute"],
)
def test_the_effects_block_discourage_or_evict(
    effect: TaintEffect.ValueType, refuses: bool, is_soft: bool, evicts: bool
) -> None:
    row = tainted(effect)
    assert [format_taint(taint) for taint in blocking_taints((), row)] == (
        [format_taint(row.spec.taints[0])] if refuses else []
    )
    assert count_soft_taints((), row) == is_soft
    reason = eviction_reason(builders.task_spec(), row, SINCE_MS)
    assert reason == ("has the taint use=db:no-execute" if evicts else "")
    any_of_it = toleration_rules(Placement(tolerations=[Toleration(operator=EXISTS)]))
    assert (blocking_taints(any_of_it, row), count_soft_taints(any_of_it, row)) == ([], 0)
    assert taint_eviction(any_of_it, row) is None


@pytest.mark.parametrize(
    ("stays_s", "leaves_after_s"),
    [([], 0), ([60.0], 60), ([60.0, 10.0], 60), ([60.0, None], None), ([0.0], 0)],
    ids=["not-tolerated", "for-a-minute", "the-longest-counts", "for-ever", "not-at-all"],
)
def test_a_task_stays_as_long_as_it_tolerates_the_taint(
    stays_s: list[float | None], leaves_after_s: int | None
) -> None:
    tolerations = [Toleration(key="use", value="db", stay_s=stay_s) for stay_s in stays_s]
    leaves = taint_eviction(
        toleration_rules(Placement(tolerations=tolerations)), tainted(NO_EXECUTE)
    )
    assert (leaves and leaves[0]) == (
        None if leaves_after_s is None else SINCE_MS + leaves_after_s * 1000
    )


def test_a_decision_requeues_for_the_next_taint_eviction() -> None:
    spec = builders.task_spec()
    spec.placement.tolerations.add(key="use", operator=EXISTS, stay_s=60)
    web = builders.service(spec=builders.service_spec("web", replicas=1, task=spec))
    row = builders.task("t1", slot=1, on="a", state=TASK_STATE_RUNNING)
    row.spec.CopyFrom(spec)
    nodes = {"a": tainted(NO_EXECUTE)}
    before = reconcile(web, [row], nodes, SINCE_MS + 59_999)
    assert (before.actions, before.requeue_at_ms) == ((), SINCE_MS + 60_000)
    after = reconcile(web, [row], nodes, SINCE_MS + 60_000)
    assert len(pick(after, SetDesiredState)) == len(pick(after, CreateTask)) == 1
    [action] = pick(after, RecordEvent)
    assert "node host-a has the taint use=db:no-execute" in action.event.message
    assert after.requeue_at_ms is None


@pytest.mark.parametrize("is_global", [False, True], ids=["replicated", "global"])
def test_tasks_leave_a_node_that_is_tainted_and_come_back_when_it_is_not(is_global: bool) -> None:
    cluster = ToyCluster(node_count=2)
    task = builders.task_spec()
    task.placement.tolerations.add(key="use", operator=EXISTS, stay_s=60)
    replicas = None if is_global else 4
    cluster.deploy(builders.service_spec("web", replicas=replicas, task=task))
    cluster.settle()
    before_ms = cluster.clock.now_ms
    with cluster.node("n1") as row:
        row.spec.taints.add(key="use", effect=NO_EXECUTE, since_ms=before_ms)
    cluster.settle(59_000)
    assert {one.node_id for one in cluster.running()} == {"n1", "n2"}
    cluster.settle(2_000)
    assert {one.node_id for one in cluster.running()} == {"n2"}
    assert len(cluster.running()) == (1 if is_global else 4)
    with cluster.node("n1") as row:
        del row.spec.taints[:]
    cluster.settle()
    assert len(cluster.running()) == (2 if is_global else 4)


TAINTS = st.builds(
    Taint,
    key=st.sampled_from(["x", "y"]),
    value=st.sampled_from(["", "1"]),
    effect=st.sampled_from([NO_SCHEDULE, PREFER, NO_EXECUTE]),
    since_ms=st.just(SINCE_MS),
)
TOLERATIONS = st.builds(
    Toleration,
    key=st.sampled_from(["", "x", "y"]),
    value=st.sampled_from(["", "1"]),
    operator=st.sampled_from([0, EXISTS]),
    effect=st.sampled_from([0, NO_SCHEDULE, PREFER, NO_EXECUTE]),
    stay_s=st.sampled_from([None, 0.0, 30.0]),
)


@given(
    taints=st.lists(TAINTS, max_size=3),
    tolerations=st.lists(TOLERATIONS, max_size=3),
    more=TOLERATIONS,
)
def test_an_admitted_task_is_not_evicted_and_more_tolerations_never_hurt(
    taints: list[Taint], tolerations: list[Toleration], more: Toleration
) -> None:
    row = node("a")
    row.spec.taints.extend(taints)
    few = toleration_rules(Placement(tolerations=tolerations))
    many = toleration_rules(Placement(tolerations=[*tolerations, more]))
    if not blocking_taints(few, row):
        assert taint_eviction(few, row) is None
    assert len(blocking_taints(many, row)) <= len(blocking_taints(few, row))
    assert count_soft_taints(many, row) <= count_soft_taints(few, row)
    sooner, later = taint_eviction(few, row), taint_eviction(many, row)
    assert later is None or (sooner is not None and sooner[0] <= later[0])
