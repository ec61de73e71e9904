"""A container that was taken over appears as a new container of its latest task."""

import json
import shutil
from pathlib import Path

from swarmpy.runtime.docker.config import TASK_LABEL, TASK_NAME_LABEL
from swarmpy.runtime.docker.state import was_started
from swarmpy.runtime.docker.takeovers import Takeovers, Tenure

GOLDEN = Path(__file__).parents[1] / "golden" / "takeovers.v1.json"


def inspection(takeovers, started_at):
    labels = {TASK_LABEL: "first", TASK_NAME_LABEL: "shop_web.1.first"}
    found = {"Id": "c0ffee", "Config": {"Labels": labels}, "State": {"StartedAt": started_at}}
    takeovers.amend_inspection(found)
    return found


def test_version_1_of_the_records_stays_readable():
    takeovers = Takeovers(GOLDEN)
    found = inspection(takeovers, "2027-01-10T00:59:00.5Z")
    assert found["Config"]["Labels"] == {TASK_LABEL: "third", TASK_NAME_LABEL: "shop_web.1.third"}
    assert not was_started(found)
    assert was_started(inspection(takeovers, "2027-01-10T01:00:00Z"))
    assert takeovers.tenure("second", "") == Tenure("c0ffee", 1799542740000, 1799542800000)
    assert takeovers.tenure("third", "").until_ms == 0
    assert takeovers.earlier_task_ids("third") == {"first", "second"}


async def test_a_container_that_was_not_started_stays_new_for_the_next_task(tmp_path):
    takeovers = Takeovers(tmp_path / "takeovers.json")
    await takeovers.add(
        inspection(takeovers, "2027-01-10T00:59:00.5Z"), "", "second", 1799542740000
    )
    await takeovers.add(inspection(takeovers, "2027-01-10T00:59:00.5Z"), "", "third", 1799542800000)
    assert json.loads((tmp_path / "takeovers.json").read_text()) == json.loads(GOLDEN.read_text())


async def test_only_the_removal_of_its_latest_task_drops_a_record(tmp_path):
    file = shutil.copy(GOLDEN, tmp_path / "takeovers.json")
    await Takeovers(file).forget("second")
    assert Takeovers(file).tenure("first", "")
    await Takeovers(file).forget("third")
    assert not Takeovers(file).tenure("first", "")
