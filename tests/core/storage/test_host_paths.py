"""When a host path follows its host to a new node id."""

import pytest

from swarmpy.core.model.volumes import no_volume
from swarmpy.core.storage.host_paths import PathState, locate_paths, path_row
from swarmpy.core.storage.survey import Survey
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, Node
from swarmpy.pb.storage_pb2 import DataFacts
from swarmpy.pb.types_pb2 import NODE_STATE_READY

PATH = "/srv/uploads"


@pytest.mark.parametrize(("is_being_restored", "expected"), [(False, "new"), (True, "old")])
def test_a_path_follows_its_host_unless_it_is_being_restored(is_being_restored, expected):
    row = path_row(PATH, ())
    row.binding, row.node_ids[:], row.host_path.hostname = VOLUME_BINDING_BOUND, ["old"], "a"
    if is_being_restored:
        row.restore.id = "r"
    node = Node(
        id="new", created_at_ms=1, description={"hostname": "a"}, status={"state": NODE_STATE_READY}
    )
    survey = Survey({PATH: {"new": DataFacts(state=PATH_STATE_PRESENT)}})
    [located] = locate_paths(PathState([], [row], no_volume, {"new": node}), survey)
    assert located.node_ids == [expected]
