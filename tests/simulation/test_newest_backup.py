"""What restores, the drill and retention take for the newest backup of a simulated swarm."""

import pytest

from swarmpy.core.storage.backups.order import position
from swarmpy.daemon.restore.disaster_recovery import open_state
from swarmpy.errors import StorageCorrupt
from swarmpy.pb.backups_pb2 import RestoreSnapshotRequest, VerifyRepositoryRequest
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from tests.simulation.test_backups import BackupSite, simulate
from tests.simulation.test_drill import Saved, simulated_repository
from tests.simulation.test_surviving_node import FakeSurvivor, restore
from tests.simulation.test_volume_archives import NEW, OLD
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

DAY_S = 86_400


async def restore_volume(site, **fields):
    """Return the finished restore."""
    await site.call("RestoreSnapshot", RestoreSnapshotRequest(volume="data", force=True, **fields))
    await site.swarm.run_for(30)
    return site.volume.last_restore


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_the_last_backup_is_restored_after_the_leaders_clock_was_ahead(tmp_path, has_new_leader):
    async def main(_rng):
        async with Swarm(1, managers=3 if has_new_leader else 1, workers=3) as swarm:
            site = BackupSite(swarm)
            key = (await site.add()).recovery_key
            await site.declare(backup={"schedule": "@yearly"})
            await site.deploy()
            leader = swarm.leader()
            swarm.skew(leader.name, DAY_S)
            await site.snapshot()
            await swarm.run_for(46)
            if has_new_leader:
                await leader.stop_daemon()
                await swarm.run_for(20)
                leader.boot()
            swarm.skew(leader.name, 0)
            await swarm.run_for(20)
            site.write(NEW)
            last = (await site.snapshot()).snapshot
            site.write(OLD)
            assert (await restore_volume(site)).snapshot_id.startswith(last.id)
            assert list(site.mounted().values()) == [NEW]
            await swarm.run_for(35)
            [row] = site.view.repositories
            saved = Saved(leader.backup_engine.repositories, key)
            return saved, row.state_backup.snapshot_id, last.id

    saved, state_id, volume_id = run(main, 1)
    found = saved.drill(tmp_path)
    assert found["state"].snapshot_id.startswith(state_id)
    assert found["volume data"].snapshot_id.startswith(volume_id)


def test_a_restore_records_the_last_backup_that_preceded_it():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=3) as swarm:
            site = BackupSite(swarm)
            key = (await site.add()).recovery_key
            await site.declare(backup={"schedule": "@yearly"})
            await site.deploy()
            await swarm.run_for(35)
            await site.snapshot()
            await site.snapshot()
            return Saved(swarm.leader().backup_engine.repositories, key)

    saved = run(main, 1)
    assert position(saved.snapshot).sequence > position(saved.state).sequence
    before = open_state(saved.run(lambda swarm: swarm.read_state())).view.cluster.raft_log
    _, view, _ = restore(saved, FakeSurvivor(saved.snapshot.tags["node"], {}))
    log = view.cluster.raft_log
    assert (bool(log.id), log.previous_id) == (True, before.id)
    assert log.previous_sequence == position(saved.snapshot).sequence


async def health(site):
    return await site.call("GetHealth", GetHealthRequest())


def test_an_unreadable_snapshot_is_a_problem_and_nothing_expires_until_it_is_gone():
    async def scenario(site):
        await site.start(keep={"last": 1})
        await site.swarm.run_for(30)
        damaged = site.bucket.snapshots.keys() & {one.id for one in (await site.listed()).snapshots}
        site.bucket.unreadable_ids = damaged
        before = set(site.bucket.snapshots)
        await site.swarm.run_for(90)
        assert len(site.saved()) > 4
        assert before <= site.bucket.snapshots.keys()
        [problem] = (await health(site)).problems
        assert (problem.reason, min(damaged)[:8] in problem.remedy) == ("SnapshotUnreadable", True)

        while damaged:
            del site.bucket.snapshots[damaged.pop()]
        await site.call("VerifyRepository", VerifyRepositoryRequest())
        assert site.problems() == []
        await site.swarm.run_for(30)
        assert len(site.saved()) <= 2

    simulate(scenario)


def test_an_unreadable_snapshot_in_an_append_only_repository_is_a_problem():
    async def scenario(site):
        await site.add(append_only=True, state_schedule="@every 1m")
        await site.swarm.run_for(10)
        site.bucket.unreadable_ids = set(site.bucket.snapshots)
        await site.swarm.run_for(120)
        assert site.problems() == ["SnapshotUnreadable"]

    simulate(scenario)


def test_a_volume_gets_an_older_snapshot_than_an_unreadable_one_only_by_its_id():
    async def scenario(site):
        await site.start("@yearly")
        await site.snapshot()
        site.write(NEW)
        await site.snapshot()
        first, second = (await site.listed()).snapshots
        site.bucket.unreadable_ids.add(second.id)
        assert list((await site.listed()).snapshots) == [first]
        assert second.id[:8] in (await restore_volume(site)).error
        assert list(site.mounted().values()) == [NEW]
        assert not (await restore_volume(site, snapshot_id=first.id)).error
        assert list(site.mounted().values()) == [OLD]

    simulate(scenario)


def test_a_drill_fails_on_an_unreadable_snapshot_and_a_restore_of_the_swarm_asks(tmp_path):
    async def check(swarm):
        await swarm.read_state()
        try:
            await swarm.require_readable()
        except StorageCorrupt as error:
            return f"{error.message}; {error.remedy}"
        return ""

    saved = Saved(*simulated_repository())
    saved.add(saved.snapshot, "damaged1", 5)
    saved.bucket.unreadable_ids.add("damaged1")
    found = saved.drill(tmp_path)
    [failed] = (name for name, finding in found.items() if finding.is_failure)
    assert ("damaged1" in failed, found["volume data"].result) == (True, "verified")
    refusal = saved.run(check)
    assert "damaged1" in refusal
    assert f"--snapshot {saved.state.id[:8]}" in refusal
    assert saved.run(check, snapshot_id=saved.state.id) == ""


def test_a_manual_backup_leaves_the_note_about_the_missing_schedule_with_its_age():
    async def notes(site):
        return [one.cause for one in (await health(site)).notes if one.reason == "NoBackup"]

    async def scenario(site):
        await site.start(schedule="")
        assert "no backup of data" in "".join(await notes(site))
        await site.snapshot()
        await site.swarm.run_for(200)
        assert "no backup schedule for data (last backup 3m ago)" in "".join(await notes(site))

    simulate(scenario)
