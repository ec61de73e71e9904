"""Which crashes fail a version that has succeeded, and what happens to its service then."""

import pytest

from swarmpy.core.model.actions import SetRollout, SetVerdict
from swarmpy.core.release.probation import CONFIRM_AT_START_MS, Probation
from swarmpy.core.release.verdict import judge
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import types_pb2 as t
from tests.support import builders

DEPLOYED_MS = 1_000_000
UPTIME_MS = 20_000
NOW_MS = DEPLOYED_MS + UPTIME_MS + CONFIRM_AT_START_MS


class Version:
    """Version 2 of a service. For each replica, it takes the number of crashes and the node."""

    def __init__(self, *crashes, on=""):
        spec = builders.service_spec(replicas=len(crashes))
        spec.update.failure_action = t.FAILURE_ACTION_ROLLBACK
        self.service = builders.service(spec=spec, spec_version=2)
        self.service.MergeFrom(o.Service(revision=2, proven_revision=1, proven_version=1))
        self.nodes = {key: builders.node(key) for key in "ab"}
        self.verdict = o.Verdict(
            outcome=o.REVISION_OUTCOME_SUCCEEDED, spec_version=2, probation_until_ms=NOW_MS + 1
        )
        self.tasks = []
        for slot, (count, node) in enumerate(
            zip(crashes, on or "a" * len(crashes), strict=True), 1
        ):
            for attempt in range(count):
                task = self._add(slot, node, attempt, t.TASK_STATE_FAILED)
                task.desired_state, task.status.exit_code = t.TASK_STATE_SHUTDOWN, 1
                task.status.started_at_ms = task.created_at_ms
                task.status.since_ms = task.updated_at_ms = task.created_at_ms + UPTIME_MS
            self._add(slot, node, count, t.TASK_STATE_STARTING if count else t.TASK_STATE_RUNNING)

    def _add(self, slot, node, attempt, state):
        task = builders.task(f"t{slot}-{attempt}", of=self.service, slot=slot, on=node, state=state)
        task.created_at_ms = DEPLOYED_MS + attempt * UPTIME_MS
        self.tasks.append(task)
        return task

    def has_failed(self):
        replicas = Replicas(self.service, self.tasks, self.nodes)
        return bool(
            Probation(
                replicas, self.verdict, DEPLOYED_MS, NOW_MS, list, is_successor=lambda: False
            ).failure
        )

    def actions(self):
        revision = o.Revision(created_at_ms=DEPLOYED_MS, verdict=self.verdict)
        replicas = Replicas(self.service, self.tasks, self.nodes)
        decision = judge(
            revision, replicas, NOW_MS, find={}.get, neighbors=list, is_successor=lambda: False
        )
        return {type(one) for one in decision.actions} & {SetVerdict, SetRollout}


@pytest.mark.parametrize(
    ("crashes", "fails"),
    [((2,), True), ((2, 0), False), ((2, 1), True), ((3, 0, 0), False), ((2, 1, 0), True)],
)
def test_most_replicas_must_have_crashed(crashes, fails):
    assert Version(*crashes).has_failed() == fails


def test_one_replica_must_have_crashed_twice():
    assert not Version(1, 1, 1).has_failed()
    assert Version(1, 2, 1).has_failed()


def test_every_node_must_have_had_a_crash():
    assert not Version(2, 2, 0, on="aab").has_failed()
    assert Version(2, 2, 0, on="abb").has_failed()


@pytest.mark.parametrize(("node", "fails"), [("a", False), ("b", True)])
def test_crashes_on_a_node_that_is_short_of_memory_do_not_count(node, fails):
    version = Version(2)
    version.nodes[node].status.memory_pressure = "1% is available"
    assert version.has_failed() == fails


@pytest.mark.parametrize(("after_ms", "fails"), [(0, True), (1, False)])
def test_a_crash_does_not_count_if_any_node_came_up_while_the_task_ran(after_ms, fails):
    version = Version(2)
    version.nodes["b"].status.since_ms = DEPLOYED_MS + after_ms
    assert version.has_failed() == fails


@pytest.mark.parametrize(("probation_ms", "fails"), [(UPTIME_MS, False), (UPTIME_MS + 1, True)])
def test_the_first_crash_must_be_during_probation(probation_ms, fails):
    version = Version(2)
    version.verdict.probation_until_ms = DEPLOYED_MS + probation_ms
    assert version.has_failed() == fails


def test_a_crash_loop_fails_the_revision_and_its_update():
    assert Version(2).actions() == {SetVerdict, SetRollout}


def test_a_rollback_is_not_rolled_back():
    version = Version(2)
    version.service.restored_version = 2
    assert version.actions() == {SetVerdict}


def test_failure_action_continue_does_not_pause_the_service():
    version = Version(2)
    version.service.spec.update.failure_action = t.FAILURE_ACTION_CONTINUE
    assert version.actions() == {SetVerdict}


def test_a_revision_is_not_judged_by_the_tasks_of_another_version():
    version = Version(2)
    version.verdict.spec_version = 1
    assert version.actions() == set()
