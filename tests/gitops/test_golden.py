from swarmpy.pb.transaction_pb2 import Changes
from tests.gitops.make_golden import GOLDEN, GOLDEN_VARIABLES, SOURCE, VARIABLES


def test_a_source_of_format_1_is_read_whole():
    assert list(Changes.FromString(GOLDEN.read_bytes()).git_source) == [SOURCE]


def test_variables_of_format_1_are_read_whole():
    assert list(Changes.FromString(GOLDEN_VARIABLES.read_bytes()).stack_variables) == [VARIABLES]
