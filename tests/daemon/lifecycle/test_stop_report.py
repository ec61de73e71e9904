"""What `swarmpy stop` and `swarmpy leave` print about standby volumes."""

import pytest

from swarmpy.agent.storage.leases.parts import StopNote
from swarmpy.daemon.lifecycle import stop_report


@pytest.mark.parametrize(
    ("is_leaving", "sequel"), [(False, "Its tasks stay"), (True, stop_report.AFTER_LEAVING)]
)
def test_only_a_stopped_node_keeps_the_tasks_of_a_volume_that_stays(tmp_path, is_leaving, sequel):
    notes = [StopNote("a has moved"), StopNote("b stays:\tno\nleader", "Its tasks stay", True)]
    output, warnings = [], []
    with stop_report.printed(tmp_path, output.append, warnings.append, is_leaving=is_leaving):
        stop_report.write(tmp_path, notes)
    assert (output, warnings) == (["a has moved"], [f"b stays: no leader. {sequel}"])
    assert not any(tmp_path.iterdir())
