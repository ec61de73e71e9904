"""A restart returns to its last node, unless an operator or the safety of data forbids that."""

import pytest
from google.protobuf import text_format

from swarmpy.core.model.actions import AssignTask, CreateTask
from swarmpy.core.orchestrator import replicated
from swarmpy.core.orchestrator.restart import restart
from swarmpy.core.scheduler.cache import RESTART_WAIT_MS, SchedulerCache
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    TASK_STATE_FAILED,
    TASK_STATE_NEW,
    TASK_STATE_REJECTED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from tests.core.scheduler.placement_builders import node, service, task
from tests.core.scheduler.test_cache import changed, decided
from tests.core.scheduler.test_place import nodes_of, placed

FULL = "status {disk_pressure: 'full'} "
NO_ADDRESS = "status {address: 'x'} description {missing_addresses: 'x'} "
PLACEHOLDER = "description {has_placeholders: true} "


def node_a(text):
    return text_format.Merge(text, node("a"))


def created(decision):
    [new] = (action.task for action in decision.actions if isinstance(action, CreateTask))
    return changed(new, id="new")


def restart_of(ended=None, **fields):
    ended = ended or task("old", on="a", state=TASK_STATE_FAILED, **fields)
    return created(restart(service(), [ended], 0))


@pytest.mark.parametrize("slot", [0, 1], ids=["global", "replicated"])
@pytest.mark.parametrize(
    ("condition", "restarts"),
    [
        (FULL, True),
        ("status {faults {blocks_tasks: true}}", True),
        (NO_ADDRESS + PLACEHOLDER + "role: NODE_ROLE_MANAGER", True),
        (PLACEHOLDER + "description {missing_addresses: 'data address'}", True),
        (NO_ADDRESS + PLACEHOLDER, False),
        (NO_ADDRESS + "role: NODE_ROLE_MANAGER", False),
        ("status {engine_silence: 'no response'}", False),
        ("status {state: NODE_STATE_DOWN}", False),
        ("spec {availability: AVAILABILITY_PAUSE}", False),
        ("spec {availability: AVAILABILITY_DRAIN}", False),
        ("spec {taints {key: 'k' effect: TAINT_EFFECT_NO_SCHEDULE}}", False),
        ("description {resources {nano_cpus: 1}}", False),
    ],
)
def test_conditions_that_refuse_new_tasks(condition, restarts, slot):
    nodes = [node_a(condition)]
    assert not nodes_of(placed([task("t", cpus=1)], nodes))
    assert nodes_of(placed([restart_of(slot=slot, cpus=1)], nodes)) == ["a"] * restarts


def test_a_restart_with_a_spread_rule_returns():
    new = restart_of()
    new.spec.placement.topology_spread.add(topology_key="node.hostname", max_skew=1)
    assert nodes_of(placed([new], [node_a(FULL)])) == ["a"]


def test_a_restart_stays_on_a_healthy_node_and_leaves_a_full_one():
    busy = [task("o", on="a", state=TASK_STATE_RUNNING, service="other")]
    assert nodes_of(placed([restart_of()], [node("a"), node("b")], busy)) == ["a"]
    assert nodes_of(placed([restart_of()], [node_a(FULL), node("b")])) == ["b"]


def test_a_restart_that_another_node_rejects_returns():
    rejected = changed(restart_of(), node_id="b", state=TASK_STATE_REJECTED)
    assert nodes_of(placed([restart_of(rejected)], [node_a(FULL), node("b")])) == ["a"]


def test_a_task_that_never_ran_is_new():
    rejected = task("old", on="a", state=TASK_STATE_REJECTED)
    assert not nodes_of(placed([restart_of(rejected)], [node_a(FULL)]))


def test_a_task_of_a_node_that_was_down_returns():
    lost, down = task("old", on="a", state=TASK_STATE_RUNNING), node("a", state=NODE_STATE_DOWN)
    new = created(replicated.reconcile(service(), [lost], {"a": down}, 0))
    assert nodes_of(placed([new], [node_a(FULL)])) == ["a"]


def crash_beside_a_pending_task(**needs):
    running = task("old", on="a", state=TASK_STATE_RUNNING, **needs)
    running.status.started_at_ms = 1
    waiting = changed(task("waiting", service="db", **needs), pending_reason="no room")
    cache = SchedulerCache([node("a")], [running, waiting], 0)
    cache.apply_task_change(running, failed := changed(running, state=TASK_STATE_FAILED))
    assert not decided(cache)
    return cache, failed


@pytest.mark.parametrize("needs", [{"cpus": 3}, {"host_ports": [80]}])
def test_a_pending_task_does_not_take_the_place_of_a_crashed_one(needs):
    cache, failed = crash_beside_a_pending_task(**needs)
    new = restart_of(failed)
    cache.apply_task_change(failed, changed(failed, desired_state=TASK_STATE_SHUTDOWN))
    cache.apply_task_change(None, unallocated := changed(new, state=TASK_STATE_NEW))
    assert not decided(cache)
    cache.apply_task_change(unallocated, new)
    assert [one.task_id for one in decided(cache) if isinstance(one, AssignTask)] == ["new"]


def test_the_place_is_not_kept_for_a_restart_that_does_not_come():
    cache, _ = crash_beside_a_pending_task(cpus=3)
    assert decided(cache, RESTART_WAIT_MS) == [AssignTask("waiting", "a")]
