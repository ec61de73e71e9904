"""What restores, the drill and retention take for the newest backup of a simulated swarm."""

from __future__ import annotations

import pytest

from swarmpy.core.storage.backups.order import position
from swarmpy.daemon.restore.disaster_recovery import open_state
from swarmpy.pb.backups_pb2 import RestoreSnapshotRequest
from swarmpy.testing.simulation import Swarm
from swarmpy.testing.virtual_loop import run
from tests.simulation.test_backups import BackupSite
from tests.simulation.test_drill import Saved
from tests.simulation.test_surviving_node import FakeSurvivor, restore
from tests.simulation.test_volume_archives import NEW, OLD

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
