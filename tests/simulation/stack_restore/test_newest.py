"""Which restore point a stack gets after a step of the clock, and beside an unreadable one."""

import pytest

from swarmpy.errors import StorageCorrupt
from swarmpy.pb.restore_points_pb2 import BackupStackRequest, ListRestorePointsRequest
from tests.simulation.stack_restore.site import NEW, OLD, simulate

pytestmark = pytest.mark.slow


def test_the_last_point_is_restored_after_the_clock_was_ahead(tmp_path):
    async def scenario(site):
        site.swarm.skew("m1", 86_400)
        ahead = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        site.swarm.skew("m1", 0)
        site.write("last")
        last = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        assert len({member.snapshot.sequence for member in last.members}) == 1
        listed = await site.call("ListRestorePoints", ListRestorePointsRequest(stack="shop"))
        assert [point.id for point in listed.points[-2:]] == [ahead.id, last.id]
        site.write("unsaved")
        await site.restore()
        assert site.state() == ({"new"}, {"last"})

    simulate(scenario, tmp_path)


def test_a_stack_gets_an_older_point_than_an_unreadable_one_only_by_its_id(tmp_path):
    async def scenario(site):
        last = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        bucket, short_id = site.backups.bucket, last.members[0].snapshot.id
        bucket.unreadable_ids = {key for key in bucket.snapshots if key.startswith(short_id)}
        with pytest.raises(StorageCorrupt, match=short_id):
            await site.begin()
        assert site.state() == NEW
        result = await site.restore(point_id=site.point.id)
        assert (site.state(), bool(result.undo_point_id)) == (OLD, True)

    simulate(scenario, tmp_path)
