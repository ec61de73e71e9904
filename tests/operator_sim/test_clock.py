"""The leader's clock is a day ahead during one backup, and is then corrected."""

import re

import pytest

from tests.operator_sim.oracle import check
from tests.operator_sim.scenario import File, Mount, Scenario, Service, Step, Volume, with_versions
from tests.operator_sim.simulated import simulate

pytestmark = pytest.mark.slow

DB = Service("db", has_health_check=True, mounts=(Mount("/mnt/data", "data"),))


@pytest.mark.parametrize("keep", [1, 50])
def test_a_restore_takes_the_last_backup(keep):
    steps = (
        Step("deploy", file=File((DB,), (Volume("data", keep=keep),))),
        Step("clock", node="m1", number=46, in_background=True, wait_s=5),
        Step("backup", name="data", wait_s=70),
        Step("backup", name="data", wait_s=10),
        Step("restore", name="data", wait_s=20),
    )
    run = simulate(with_versions(Scenario(steps)))
    assert [str(one) for one in check(run)] == []
    ahead, last = (re.search(r"snapshot (\w+)", one.command.stdout)[1] for one in run.results[2:4])
    times_ms = {one["id"][:8]: int(one["at_ms"]) for one in run.results[3].snapshots["data"]}
    assert times_ms[ahead] > times_ms[last]
    assert f"from snapshot {last}" in run.results[4].command.stdout
