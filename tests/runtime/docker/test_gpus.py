"""Which GPUs are in use, given the engine's container list."""

from typing import Any

import pytest

from swarmpy.core.model.pod import SANDBOX
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import ContainerSpec, TaskSpec
from swarmpy.runtime.docker.gpus import gpus_in_use


def listed(task: str, state: str, gpus: str = "", container: str = "") -> dict[str, Any]:
    labels = {"swarmpy.task": task, "swarmpy.container": container, "swarmpy.gpus": gpus}
    return {"State": state, "Labels": {key: value for key, value in labels.items() if value}}


POD = [listed("pod", "running", container=SANDBOX), listed("pod", "exited", "0", "train")]
CREATED_POD = [listed("pod", "created", container=SANDBOX), listed("pod", "created", "1", "train")]
EXITED_POD = [listed("pod", "exited", container=SANDBOX), listed("pod", "created", "1", "train")]


@pytest.mark.parametrize(
    ("existing", "name", "expected"),
    [
        ([listed("a", "running", "0,2")], "", {"0", "2"}),
        ([listed("a", "created", "1")], "", {"1"}),
        ([listed("a", "exited", "1")], "", set()),
        (POD, "", {"0"}),
        (CREATED_POD, "", {"1"}),
        (EXITED_POD, "", set()),
        ([listed("mine", "created", "0", "main")], "beside", {"0"}),
        ([listed("mine", "created", "0", "main")], "first", set()),
        ([listed("mine", "created", "0", "first")], "main", set()),
    ],
    ids=[
        *("runs", "created", "has ended", "restarts in its pod", "pod created", "pod exited"),
        *("beside another", "an init container", "after an init container"),
    ],
)
def test_gpus_are_taken_while_their_task_lives(
    existing: list[dict[str, Any]], name: str, expected: set[str]
) -> None:
    spec = TaskSpec(init_containers=[ContainerSpec(name="first")])
    assert gpus_in_use(existing, Task(id="mine", spec=spec), name) - {""} == expected
