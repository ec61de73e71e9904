import pytest

from swarmpy.concurrency.pacing import pause_after_s


@pytest.mark.parametrize(("pass_s", "pause_s"), [(0, 0.2), (0.005, 0.2), (0.05, 1), (60, 3)])
def test_the_pause_grows_with_the_pass_within_its_bounds(pass_s, pause_s):
    assert pause_after_s(pass_s, 0.2, 3) == pause_s
