"""The version that serves until an update has replaced it."""

import pytest

from swarmpy.core.model.actions import CreateTask, DeleteTask
from swarmpy.core.orchestrator.previous_version import previous_version
from swarmpy.core.orchestrator.reaper import reap
from swarmpy.core.orchestrator.replacement import fall_back
from swarmpy.core.orchestrator.task_factory import can_create_tasks, is_current, new_task
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED, ROLLOUT_STATE_PAUSED
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED as FAILED
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING as RUNNING
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN as SHUTDOWN
from swarmpy.pb.types_pb2 import TASK_STATE_STARTING as STARTING
from tests.support.builders import service, service_spec, task, task_spec


def version(number, proven=0):
    row = service("s1", service_spec(task=task_spec(f"web:{number}")), spec_version=number)
    row.proven_version = proven
    return row


def history(*entries):
    """Each entry is (version, state, desired state), oldest first."""
    tasks = []
    for index, (number, state, desired) in enumerate(entries):
        row = task(f"t{index}", of=version(number), on="w1", state=state, desired=desired)
        row.sequence, row.status.started_at_ms = index, int(state >= RUNNING)
        tasks.append(row)
    return tasks


@pytest.mark.parametrize(
    ("proven", "entries", "expected"),
    [
        (1, [], None),
        (1, [(3, RUNNING, RUNNING)], None),
        (1, [(1, RUNNING, RUNNING), (2, RUNNING, RUNNING)], 1),
        (1, [(1, SHUTDOWN, SHUTDOWN), (2, RUNNING, RUNNING)], 2),
        (1, [(1, SHUTDOWN, SHUTDOWN), (2, STARTING, RUNNING)], 1),
        (1, [(1, SHUTDOWN, SHUTDOWN), (2, SHUTDOWN, SHUTDOWN), (3, FAILED, RUNNING)], 1),
        (0, [(2, STARTING, RUNNING)], 2),
        (0, [(2, SHUTDOWN, SHUTDOWN), (3, FAILED, RUNNING)], None),
    ],
)
def test_which_version_is_the_previous_one(proven, entries, expected):
    previous = previous_version(version(3, proven), history(*entries))
    assert (previous and previous.spec_version) == expected


def test_a_new_task_of_the_previous_version_has_its_files_digests_and_ports():
    [old] = history((1, RUNNING, RUNNING))
    old.spec.containers[0].secrets.add(id="old-secret", name="key")
    old.spec.networks.add(network="old-network")
    old.image_digests["web:1"] = "sha256:1"
    old.ports.add(target=80, published=8080)
    current = version(2, proven=1)
    current.spec.no_resolve_image = True
    current.spec.endpoint.ports.add(target=81)
    previous = previous_version(current, [old])
    created = new_task(previous, slot=2)
    assert can_create_tasks(previous)
    assert (created.spec, created.spec_version) == (old.spec, 1)
    assert (created.image_digests, created.ports) == (old.image_digests, old.ports)
    assert not is_current(current, created)


@pytest.mark.parametrize(
    ("state", "ending", "deleted"),
    [
        (ROLLOUT_STATE_PAUSED, FAILED, ["t1"]),
        (ROLLOUT_STATE_COMPLETED, FAILED, ["t1"]),
        (ROLLOUT_STATE_COMPLETED, SHUTDOWN, ["t0", "t1", "t2"]),
    ],
)
def test_a_task_of_the_proven_version_is_kept_while_the_new_one_fails(state, ending, deleted):
    current = version(2, proven=1)
    current.rollout.state = state
    stopped = [(2, SHUTDOWN, SHUTDOWN)] * 2  # the second one is the run before a crash loop
    tasks = history((1, SHUTDOWN, SHUTDOWN), *stopped, *[(2, ending, SHUTDOWN)] * 20)
    actions = reap("s1", current, tasks, {}, 20).actions
    assert actions == tuple(map(DeleteTask, deleted))


@pytest.mark.parametrize(
    ("state", "ran_ms", "has_anonymous_volumes", "expected"),
    [
        (FAILED, 500, False, [1]),
        (STARTING, 0, False, [1]),
        (RUNNING, 500, False, []),
        (FAILED, 60_000, False, []),
        (FAILED, 500, True, []),
    ],
    ids=["crashed", "never ready", "ready", "worked for a minute", "anonymous volume"],
)
def test_when_a_paused_update_falls_back(state, ran_ms, has_anonymous_volumes, expected):
    current = version(2, proven=1)
    current.rollout.state = ROLLOUT_STATE_PAUSED
    old, new = history((1, SHUTDOWN, SHUTDOWN), (2, state, RUNNING))
    new.status.since_ms = new.status.started_at_ms + ran_ms
    new.status.has_anonymous_volumes = has_anonymous_volumes
    actions = fall_back(current, [old, new], {}, new.status.since_ms).actions
    assert [one.task.spec_version for one in actions if isinstance(one, CreateTask)] == expected


def test_a_kubernetes_workload_keeps_its_failing_pod():
    current = version(2, proven=1)
    current.rollout.state = ROLLOUT_STATE_PAUSED
    current.spec.task.pod.SetInParent()
    tasks = history((1, SHUTDOWN, SHUTDOWN), (2, FAILED, RUNNING))
    assert not fall_back(current, tasks, {}, 0).actions
