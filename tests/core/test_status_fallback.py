"""A failed update that leaves a service down says why the previous version is not started."""

import pytest

from swarmpy.client.progress import progress_of
from swarmpy.core.status.fallback import written_data
from swarmpy.core.status.replicas import Replicas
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
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data"}, "shop_data"),
        ({"type": MOUNT_TYPE_BIND, "source": "/srv/uploads"}, "/srv/uploads"),
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data", "read_only": True}, ""),
        ({"type": MOUNT_TYPE_BIND, "source": "/var/run/docker.sock"}, ""),
        ({"type": MOUNT_TYPE_BIND, "source": "/etc/localtime"}, ""),
    ],
)
def test_only_writable_data_prevents_the_fallback_and_is_named(mount, data):
    service = Service(
        spec={"replicated": {"replicas": 1}, "task": {"containers": [{"mounts": [mount]}]}},
        rollout={"state": ROLLOUT_STATE_PAUSED, "message": "a task failed"},
    )
    task = Task(spec=service.spec.task, spec_version=1, status={"state": TASK_STATE_REJECTED})
    assert written_data(service, [task]) == ""
    task.status.state = TASK_STATE_FAILED
    assert written_data(service, [task]) == data
    progress = progress_of(Replicas(service, [task], {}), since_version=0, asked_spec_version=0)
    if data:
        assert progress.rollout_message.endswith(f"may have changed the data in {data}")
    else:
        assert progress.rollout_message == "a task failed"
