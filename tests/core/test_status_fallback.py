"""A failed update that leaves a service down says why the previous version is not started."""

import pytest

from swarmpy.client.progress import progress_of
from swarmpy.core.status.fallback import written_data
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service
from swarmpy.pb.types_pb2 import MOUNT_TYPE_BIND, MOUNT_TYPE_VOLUME


@pytest.mark.parametrize(
    ("mount", "data"),
    [
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data"}, "shop_data"),
        ({"type": MOUNT_TYPE_BIND, "source": "/srv/uploads"}, "/srv/uploads"),
        ({"type": MOUNT_TYPE_VOLUME, "source": "shop_data", "read_only": True}, ""),
        ({"type": MOUNT_TYPE_BIND, "source": "/var/run/docker.sock"}, ""),
    ],
)
def test_only_writable_data_prevents_the_fallback_and_is_named(mount, data):
    service = Service(
        spec={"replicated": {"replicas": 1}, "task": {"containers": [{"mounts": [mount]}]}},
        rollout={"state": ROLLOUT_STATE_PAUSED, "message": "a task failed"},
    )
    assert written_data(service, []) == data
    progress = progress_of(Replicas(service, [], {}), since_version=0, asked_spec_version=0)
    if data:
        assert progress.rollout_message.endswith(f"may have changed the data in {data}")
    else:
        assert progress.rollout_message == "a task failed"
