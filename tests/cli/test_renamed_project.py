"""A project directory that was renamed deploys a new stack, whose volumes are not the old ones."""

from types import SimpleNamespace

import pytest

from swarmpy.cli.output.volumes import warn_if_renamed
from swarmpy.pb.control_pb2 import StackChange, VolumeSummary
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Volume


@pytest.mark.parametrize(
    ("existing", "action", "is_announced"),
    [
        ("shop_data", "created", True),
        ("shop_logs", "created", False),
        ("shop_data", "updated", False),
    ],
)
def test_only_a_new_stack_with_the_volumes_of_another_is_announced(
    existing, action, is_announced, caplog
):
    row = Volume(
        spec={"name": existing}, stack_id="s1", node_ids=["n1"], binding=VOLUME_BINDING_BOUND
    )
    client = SimpleNamespace(volumes=lambda **_: [VolumeSummary(volume=row)])
    warn_if_renamed(client, "store", [StackChange(kind="volume", name="store_data", action=action)])
    assert ("`name: shop`" in caplog.text) == is_announced
