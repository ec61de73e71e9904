"""The source of a move keeps its copy until the tasks are healthy on the target."""

from dataclasses import replace

from swarmpy.core.storage.volumes.copies import reconcile
from swarmpy.core.update.progress import DEFAULT_MONITOR_MS
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from swarmpy.pb.volume_move_pb2 import COPY_STATE_KEPT, COPY_STATE_OBSOLETE
from tests.core.storage.standby.builders import NOW_MS, cluster, down
from tests.support import builders


def new_states(ready_for_ms, *changes):
    made = cluster(*changes)
    made.volume.copies.add(node_id="c", state=COPY_STATE_KEPT, has_volume=True)
    task = builders.task(on="a", state=TASK_STATE_RUNNING)
    task.created_at_ms, task.volumes["data"] = NOW_MS - ready_for_ms, made.volume.id
    decision = reconcile(made.volume, replace(made.state(), tasks_on=lambda _: [task]))
    return [copy.state for action in decision.actions for copy in action.copies]


def test_a_copy_is_kept_for_the_monitor_period():
    assert new_states(DEFAULT_MONITOR_MS - 1) == []
    assert new_states(DEFAULT_MONITOR_MS) == [COPY_STATE_OBSOLETE]


def test_a_copy_is_kept_while_the_target_is_down():
    assert new_states(DEFAULT_MONITOR_MS, down("a")) == []
