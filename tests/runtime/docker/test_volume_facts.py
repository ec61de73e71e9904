"""What a node reports about the content of an anonymous volume."""

from swarmpy.pb.binds_pb2 import PATH_STATE_EMPTY, PATH_STATE_PRESENT
from swarmpy.runtime.docker.volumes import volume_facts


def test_a_volume_with_only_directories_is_not_empty(tmp_path):
    """An empty one is deleted with its last task."""

    def content():
        item = {"Name": "a" * 64, "Driver": "local", "Options": None, "Labels": None}
        facts = volume_facts(item | {"Mountpoint": str(tmp_path)})
        return facts.state, facts.only_directories

    assert content() == (PATH_STATE_EMPTY, False)
    (tmp_path / "buckets/photos").mkdir(parents=True)
    assert content() == (PATH_STATE_PRESENT, True)
    (tmp_path / "buckets/photos/first").touch()
    assert content() == (PATH_STATE_PRESENT, False)
