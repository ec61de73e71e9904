"""The problems of a volume's data."""

import pytest

from swarmpy.core.status.volume import volume_problems
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.standby_pb2 import VOLUME_STORAGE_DIRECTORY, VOLUME_STORAGE_SUBVOLUME
from tests.support.builders import node


@pytest.mark.parametrize(
    ("storage", "found", "mentions_pool"),
    [
        (VOLUME_STORAGE_SUBVOLUME, {}, True),
        (VOLUME_STORAGE_SUBVOLUME, {"n1": "another"}, False),
        (VOLUME_STORAGE_DIRECTORY, {}, False),
    ],
)
def test_data_that_is_not_found_may_be_in_an_unmounted_pool(storage, found, mentions_pool):
    volume = Volume(
        spec={"name": "data", "scope": VOLUME_SCOPE_PINNED},
        node_ids=["n1"],
        missing="its data on n1 was removed",
        storage=storage,
        found_identities=found,
    )
    problem = next(volume_problems(volume, ["db"], {"n1": node("n1")}, 0))
    assert problem.reason == "VolumeMissing"
    assert ("its pool cannot be mounted" in problem.cause) is mentions_pool
    assert problem.remedy.startswith("see the log of") is mentions_pool
