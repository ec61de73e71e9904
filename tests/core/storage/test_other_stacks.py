"""Which stack may start writing to a volume that another one writes to."""

import pytest

from swarmpy.core.storage.host_paths import Workload
from swarmpy.core.storage.other_stacks import shared_volume_errors
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Volume
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME
from tests.support import builders


@pytest.mark.parametrize(("name", "count"), [("shop_data", 0), ("shop_live_data", 1), ("data", 1)])
def test_a_stack_may_return_only_to_its_own_volume(name, count):
    task, row = builders.task_spec(), Volume(spec={"name": name}, binding=VOLUME_BINDING_BOUND)
    task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source=name, target="/data")
    service = builders.service(spec=builders.service_spec(task=task))
    users = [Workload(service, stack=stack) for stack in ("shop", "shop_live")]
    assert len(list(shared_volume_errors(StackSpec(name="shop"), row, users, ()))) == count
