from swarmpy.pb.transaction_pb2 import Changes
from tests.gitops.make_golden import GOLDEN, SOURCE


def test_a_source_of_format_1_is_read_whole():
    assert list(Changes.FromString(GOLDEN.read_bytes()).git_source) == [SOURCE]
