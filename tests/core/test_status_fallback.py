"""A failed update that leaves a service down says why the previous version is not started."""

import pytest

from swarmpy.client.watch.progress import progress_of
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.changed_data import assess, assess_tasks
from swarmpy.pb import objects_pb2 as o
from swarmpy.pb import types_pb2 as t
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task
from swarmpy.pb.types_pb2 import (
    MOUNT_TYPE_BIND,
    MOUNT_TYPE_VOLUME,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
)


@pytest.mark.parametrize(
    ("mount", "data"),
    [
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data"}, True),
        ({"type": MOUNT_TYPE_BIND, "source": "/srv/uploads"}, True),
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data", "read_only": True}, False),
        ({"type": MOUNT_TYPE_BIND, "source": "/var/run/docker.sock"}, False),
        ({"type": MOUNT_TYPE_BIND, "source": "/etc/localtime"}, False),
    ],
)
def test_only_writable_data_prevents_the_fallback(mount, data):
    service = Service(
        spec={"replicated": {"replicas": 1}, "task": {"containers": [{"mounts": [mount]}]}},
        rollout={"state": ROLLOUT_STATE_PAUSED, "message": "a task failed"},
        proven_version=1,
    )
    task = Task(spec=service.spec.task, spec_version=2, status={"state": TASK_STATE_REJECTED})
    assert assess(service, [task], {}).is_allowed
    task.status.state = TASK_STATE_FAILED
    assert assess(service, [task], {}).is_allowed != data
    progress = progress_of(Replicas(service, [task], {}), since_version=0, asked_spec_version=0)
    if data:
        assert "its node has not compared them" in progress.rollout_message
    else:
        assert progress.rollout_message == "a task failed"


@pytest.mark.parametrize(
    ("state", "check", "changes", "expected"),
    [
        ("FAILED", "FINAL", {}, "allowed"),
        ("FAILED", "FINAL", {"files": ["/data/db"]}, "forbidden"),
        ("FAILED", "FINAL", {"error": "the daemon has restarted"}, "forbidden"),
        ("ORPHANED", "INTERIM", {}, "forbidden"),
        ("RUNNING", "UNSPECIFIED", {}, "forbidden"),
        ("RUNNING", "PENDING", {}, "pending"),
        ("RUNNING", "INTERIM", {}, "allowed"),
        ("READY", "UNSPECIFIED", {}, "allowed"),
    ],
)
def test_a_retry_counts_although_the_first_task_changed_nothing(state, check, changes, expected):
    first = Task(spec_version=2, node_id="n1", anonymous_volumes={"/data": "a"})
    retry = Task(spec_version=2, node_id="n1", anonymous_volumes={"/data": "a"})
    first.status.state, first.status.data_check = TASK_STATE_FAILED, o.DATA_CHECK_FINAL
    names = {"state": f"TASK_STATE_{state}", "data_check": f"DATA_CHECK_{check}"}
    retry.status.CopyFrom(o.TaskStatus(**names, data_changes=changes))
    service = Service(proven_version=1)
    found = assess(service, [first, retry], {})
    assert (found.is_allowed, found.is_pending) == (expected == "allowed", expected == "pending")
    down = {"n1": o.Node(status={"state": t.NODE_STATE_DOWN})}
    assert state == "FAILED" or assess(service, [first, retry], down).obstacle


def test_a_running_task_on_a_down_node_may_have_changed_its_data_since_its_last_report():
    task = Task(spec_version=2, node_id="n1", anonymous_volumes={"/data": "a"})
    task.status.state = t.TASK_STATE_RUNNING
    task.status.data_check = o.DATA_CHECK_INTERIM
    node = o.Node(status={"state": t.NODE_STATE_READY})
    assert assess_tasks([task], lambda _: node).is_allowed
    node.status.state = t.NODE_STATE_DOWN
    assert assess_tasks([task], lambda _: node).obstacle
