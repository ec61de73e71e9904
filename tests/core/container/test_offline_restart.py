import pytest

from swarmpy.core.container.restarts.offline_restart import (
    may_restart_offline,
    offline_restart_ban,
    record_exit,
    record_restart,
)
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Service, Task, TaskStatus, Volume
from swarmpy.pb.specs_pb2 import VolumeSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, Mount
from tests.support.builders import task_spec

BOUND = Volume(binding=VOLUME_BINDING_BOUND, node_ids=["n1"])
PER_NODE = Volume(node_ids=["n1"])
NFS = Volume(spec=VolumeSpec(options={"type": "nfs", "device": ":/data"}))
DRIVER = Volume(spec=VolumeSpec(driver="rexray"))
TMPFS = Volume(spec=VolumeSpec(options={"type": "tmpfs", "device": "tmpfs"}))
DIRECTORY = Volume(spec={"name": "disk", "options": {"type": "none", "o": "bind", "device": "/d"}})
SEPARATE = Volume(binding="VOLUME_BINDING_PER_NODE", host_path={"path": "/mnt/data"})
UNVERIFIED = Volume(binding=SEPARATE.binding, host_path={"path": "/mnt/data", "unverified": True})
HOST_PATH = Mount(type=MOUNT_TYPE_BIND, source="/mnt/data")


def ban(mode="replicated", volumes=(), mounts=(), constraints=()):
    task = Task(spec=task_spec(constraints=constraints), slot=0 if "global" in mode else 1)
    task.node_id = "n1"
    task.name = "db-0" if mode == "stateful" else ""
    task.spec.containers[0].mounts.extend(mounts)
    task.volumes.update({row.spec.name: row.id for row in volumes})
    service = Service()
    getattr(service.spec, mode).SetInParent()
    return offline_restart_ban(task, service, volumes)


@pytest.mark.parametrize(
    "case",
    [
        {},
        {"volumes": [BOUND]},
        {"volumes": [DIRECTORY, BOUND], "mounts": [Mount(source="disk")]},
        {"mounts": [HOST_PATH], "volumes": [SEPARATE]},
        {"mounts": [Mount(type=MOUNT_TYPE_BIND, source="/etc/localtime")]},
        {"volumes": [PER_NODE, TMPFS]},
        {"mode": "stateful", "volumes": [BOUND]},
        {"mode": "stateful", "constraints": ["node.hostname == a"]},
        {"mode": "global", "mounts": [HOST_PATH]},
        {"mounts": [HOST_PATH], "volumes": [BOUND]},
        {"mounts": [Mount(type=MOUNT_TYPE_BIND, source="/srv/data", node_ids=["n1"])]},
        {"mounts": [HOST_PATH], "constraints": ["node.id == a"]},
        {"mounts": [Mount(type=MOUNT_TYPE_BIND, source="/etc/app", read_only=True)]},
        {"mounts": [Mount(type=MOUNT_TYPE_BIND, source="/var/run/docker.sock")]},
    ],
)
def test_tasks_that_may_be_restarted(case):
    assert ban(**case) == ""


@pytest.mark.parametrize(
    ("case", "reason"),
    [
        ({"mode": "replicated_job"}, "runs to completion"),
        ({"mode": "global_job"}, "runs to completion"),
        ({"mode": "bare"}, "runs to completion"),
        ({"volumes": [BOUND, NFS]}, "share its volume"),
        ({"mode": "global", "volumes": [DRIVER]}, "share its volume"),
        ({"mounts": [Mount(source="undeclared")]}, "share its volume"),
        ({"volumes": [DIRECTORY], "mounts": [Mount(source="disk")]}, "share its host path"),
        ({"mounts": [HOST_PATH], "volumes": [UNVERIFIED]}, "share its host path"),
        ({"mode": "stateful"}, "must not run twice"),
        ({"mode": "stateful", "volumes": [PER_NODE]}, "must not run twice"),
        ({"mounts": [HOST_PATH]}, "share its host path"),
        ({"mounts": [HOST_PATH], "constraints": ["node.labels.db == yes"]}, "host path"),
        ({"mounts": [HOST_PATH], "constraints": ["node.id != a"]}, "host path"),
        ({"mounts": [HOST_PATH], "constraints": ["node.id == a || node.id == b"]}, "host path"),
    ],
)
def test_tasks_that_are_not_restarted(case, reason):
    assert reason in ban(**case)


def test_a_migration_that_is_retried_on_failure_is_not_restarted():
    service = Service(awaited_to_completion=True)
    service.spec.task.restart.condition = "RESTART_CONDITION_ON_FAILURE"
    assert "completion" in offline_restart_ban(Task(spec=service.spec.task), service, ())


def test_a_leader_that_does_not_know_the_rule_allows_nothing():
    assert not may_restart_offline(Task())
    assert may_restart_offline(Task(offline_restart_ban=""))


def test_only_attempts_within_the_window_count():
    task, status = Task(spec=task_spec()), TaskStatus()
    task.spec.restart.max_attempts, task.spec.restart.window_s = 2, 10
    restarted = []
    for now_ms in (1000, 2000, 3000, 11_500, 11_600):
        if record := record_exit(task, status, "run", "crashed", failed=True, now_ms=now_ms):
            status.offline_restarts.CopyFrom(record_restart(task, record, now_ms))
            restarted.append(now_ms)
    assert restarted == [1000, 2000, 11_500]
