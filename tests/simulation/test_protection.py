"""Promise 3 through the CLI: retention, rollbacks, and migrations whose data goes back."""

from dataclasses import replace

import pytest

from tests.operator_sim.oracle import check
from tests.operator_sim.oracle.history import problems_of
from tests.operator_sim.scenario import File, Mount, Scenario, Service, Step, Volume, with_versions
from tests.operator_sim.simulated import simulate

pytestmark = pytest.mark.slow

DATA = (Mount("/mnt/data", "data"),)
DB = Service("db", has_health_check=True, mounts=DATA)
BACKUP = Step("backup", name="data", wait_s=3)


def deploy(volume, *services, **fields):
    return Step("deploy", file=File(services or (DB,), (volume,)), **fields)


def operate(*steps, **size):
    run = simulate(with_versions(Scenario(steps, **size)))
    assert [str(one) for one in check(run)] == []
    return run


def test_a_smaller_keep_is_announced_and_waits_for_the_volumes_next_backup():
    media = Volume("media", keep=1)
    db = replace(DB, mounts=(*DATA, Mount("/mnt/media", "media")))
    files = (File((db,), (Volume("data", keep=keep), media)) for keep in (50, 1))
    first, second = (Step("deploy", file=file, has_plan=True) for file in files)
    other = Step("backup", name="media")
    run = operate(first, BACKUP, BACKUP, BACKUP, second, other, replace(BACKUP, wait_s=10))
    for command in (run.results[4].plan, run.results[4].command):
        assert "deletes at least 2 of its 3 snapshots" in command.stderr
    assert [len(one.snapshots["data"]) for one in run.results[4:]] == [3, 3, 1]


def test_a_rollback_keeps_the_snapshots():
    releases = (deploy(Volume("data", keep=keep), replace(DB, release=keep)) for keep in (1, 50))
    run = operate(*releases, BACKUP, BACKUP, Step("rollback"), replace(BACKUP, wait_s=10))
    assert "shop_data keeps its current backup settings" in run.results[4].command.stderr
    assert len(run.results[-1].snapshots["data"]) == 3


def reported(run, index):
    """Return the problems with the migration when a step's pause has ended."""
    *_, status = (one for one in run.statuses if one.ended_s < run.results[index].ended_s)
    return [one["reason"] for one in problems_of(status) if one["name"] == "shop_migrate"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("mounts", [DATA, ()])
@pytest.mark.parametrize("is_older", [True, False])
def test_a_migration_that_a_restore_undoes_runs_with_the_next_deployment(mounts, is_older):
    first, second = (
        deploy(
            Volume("data", keep=9),
            DB,
            Service("migrate", role="migration", release=n, start_s=2, mounts=mounts),
        )
        for n in (1, 2)
    )
    steps = (BACKUP, second) if is_older else (second, BACKUP)
    run = operate(
        first, *steps, Step("restore", name="data", wait_s=25), replace(second, wait_s=15)
    )
    assert (reported(run, 3), reported(run, 4)) == (["MigrationUndone"] * is_older, [])
    starts_s = [task.started_s for task in run.tasks if task.service == "migrate"][2:]
    assert [at_s > run.results[4].started_s for at_s in starts_s] == [True] * is_older


@pytest.mark.long
def test_so_does_one_that_a_failover_undoes():
    volume = Volume("data", standby="auto")
    first, second = (
        deploy(
            volume,
            DB,
            Service("migrate", role="migration", release=n, start_s=1, mounts=DATA),
            wait_s=wait_s,
        )
        for n, wait_s in ((1, 20), (2, 0))
    )
    removal = (Step(action, node="@lost") for action in ("demote", "remove-node"))
    lose = Step("lose", node="@db", wait_s=80)
    run = operate(first, second, lose, *removal, replace(second, wait_s=15), managers=3)
    assert (reported(run, 4), reported(run, 5)) == (["MigrationUndone"], [])
    assert sum(task.service == "migrate" for task in run.tasks) == 3


@pytest.mark.long
def test_a_service_that_a_rollback_replaces_does_not_prevent_a_failover():
    volume = Volume("data", standby="auto")
    first = deploy(volume, replace(DB, node="w1"), wait_s=20)
    free = deploy(volume, replace(DB, release=2), wait_s=20)
    renamed = deploy(volume, replace(DB, name="store", renamed_from="db", node="w1"), wait_s=20)
    lose = Step("lose", node="w1", wait_s=80)
    run = operate(first, free, renamed, lose, Step("rollback", wait_s=20), managers=3, workers=1)
    assert run.results[4].command.exit_code == 0
    assert (run.tasks[-1].service, run.tasks[-1].node != "w1") == ("db", True)
