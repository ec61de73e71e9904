"""Restores from repositories, and backups of the swarm's state, in a whole swarm."""

import pytest

from swarmpy.core.status.backup import state_backup_problems
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.recovery.lost_hosts import recover
from swarmpy.core.storage.recovery.state_snapshots import (
    expired_state_ids,
    image_id,
    key_id,
)
from swarmpy.errors import NotFound, PermissionDenied, StorageFull, Unavailable
from swarmpy.pb import backups_pb2 as pb
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    CreateVolumeRequest,
    GetVolumeRequest,
    ListVolumesRequest,
)
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED
from swarmpy.pb.standby_pb2 import FAILOVER_MODE_AUTO
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME
from swarmpy.security.backup_file import EncryptedBackup
from tests.simulation.test_backups import BackupSite
from tests.simulation.test_volume_archives import NEW, OLD
from tests.support.builders import service_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

AUTOMATIC = pb.VolumeRestore(id="r", repository="main", source="data", is_automatic=True)


def simulate(scenario, managers=1):
    """The volume's snapshot has OLD, and the volume has NEW."""

    async def main(_rng):
        async with Swarm(1, managers=managers, workers=3) as swarm:
            site = BackupSite(swarm)
            await site.start(schedule="")
            await site.snapshot()
            site.write(NEW)
            await scenario(site)

    run(main, 1)


async def restore(site, then_s=20, **fields):
    await site.call("RestoreSnapshot", pb.RestoreSnapshotRequest(volume="data", **fields))
    await site.swarm.run_for(then_s)


@pytest.mark.parametrize(
    ("fields", "error", "reported"),
    [
        ({}, None, "is not empty"),
        ({"force": True, "not_after_ms": 1}, None, "has no snapshot up to 1970"),
        ({"force": True}, Unavailable("no route"), "no route"),
        ({"force": True}, PermissionDenied("the password is wrong"), "the password is wrong"),
    ],
)
def test_a_restore_that_fails_changes_nothing_and_stops_no_task(fields, error, reported):
    async def scenario(site):
        running, site.bucket.error = site.swarm.running_on(), error
        await restore(site, **fields)
        assert reported in site.volume.last_restore.error
        assert not site.volume.HasField("restore")
        assert (site.swarm.running_on(), list(site.mounted().values())) == (running, [NEW])

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("victim", ["nobody", "leader"])
def test_a_restore_replaces_the_data_also_after_a_leader_change(victim):
    async def scenario(site):
        site.bucket.transfer_s = 5
        await restore(site, then_s=2, force=True)
        assert list(site.mounted().values()) == [NEW], "the task runs during the download"
        if victim == "leader":
            await site.swarm.crash(site.swarm.leader().name)
        await site.swarm.run_for(60)
        assert list(site.mounted().values()) == [OLD]
        assert (site.volume.last_restore.error, site.volume.HasField("restore")) == ("", False)

    simulate(scenario, managers=3)


def test_a_cancelled_restore_keeps_the_data_and_leaves_no_staging_copy():
    async def scenario(site):
        site.bucket.transfer_s = 10
        await restore(site, then_s=2, force=True)
        await site.call("CancelVolumeRestore", pb.CancelVolumeRestoreRequest(volume="data"))
        await site.swarm.run_for(30)
        assert list(site.mounted().values()) == [NEW]
        assert not [key for key in site.runtime.volume_data.staging if "restore" in key.id]

    simulate(scenario)


def test_a_restore_without_a_snapshot_creates_no_volume():
    async def scenario(site):
        with pytest.raises(NotFound, match="has no snapshot up to 1970"):
            await restore(site, into="copy", not_after_ms=1)
        assert not site.view.volumes.by("name", "copy")

    simulate(scenario)


async def listed_names(site):
    listed = await site.call("ListVolumes", ListVolumesRequest())
    return [item.volume.spec.name for item in listed.volumes]


async def begin_restore_into_copy(site):
    site.bucket.transfer_s = 2
    await restore(site, then_s=1, into="copy")
    return site.view.volumes.resolve("copy").id


@pytest.mark.parametrize("error", [None, StorageFull("disk full"), Unavailable("no route")])
def test_a_failed_or_cancelled_restore_removes_the_volume_that_it_created(error):
    async def scenario(site):
        key, site.bucket.error = await begin_restore_into_copy(site), error
        if error is None:
            await site.call("CancelVolumeRestore", pb.CancelVolumeRestoreRequest(volume="copy"))
        await site.swarm.run_for(10)
        assert await listed_names(site) == ["data"]
        followed = await site.call("GetVolume", GetVolumeRequest(volume=key))
        assert (error.message if error else "cancelled") in followed.volume.last_restore.error

        site.bucket.error = None
        await restore(site, into="copy")
        assert (key in site.view.volumes, await listed_names(site)) == (False, ["data", "copy"])

    simulate(scenario)


def test_a_failed_restore_keeps_a_volume_that_existed_before():
    async def scenario(site):
        spec = {"name": "copy", "scope": VOLUME_SCOPE_PINNED}
        await site.call("CreateVolume", CreateVolumeRequest(spec=spec))
        key, site.bucket.error = await begin_restore_into_copy(site), StorageFull("disk full")
        await site.swarm.run_for(20)
        row = site.view.volumes.get(key)
        assert (row.last_restore.error, row.removing, row.missing) == ("disk full", False, "")

    simulate(scenario)


def test_a_service_that_awaits_a_failed_restore_does_not_start_empty():
    async def scenario(site):
        key, spec = await begin_restore_into_copy(site), service_spec("reader")
        spec.task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="copy", target="/data")
        await site.call("CreateService", CreateServiceRequest(spec=spec))
        site.bucket.error = StorageFull("disk full")
        await site.swarm.run_for(20)
        assert "disk full" in site.view.volumes.get(key).missing
        assert [task.node_id for task in site.view.tasks if task.service_name == "reader"] == [""]

    simulate(scenario)


def test_a_restore_into_a_new_volume_leaves_the_source_alone():
    async def scenario(site):
        await restore(site, into="copy")
        copy = site.view.volumes.resolve("copy")
        assert site.swarm.hosts[copy.node_ids[0]].runtime.volume_data.files(copy.id) == OLD
        assert list(site.mounted().values()) == [NEW]

    simulate(scenario)


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize("standby", [None, {}, {"failover": FAILOVER_MODE_AUTO}], ids=str)
def test_a_volume_of_a_lost_host_is_restored_before_its_task_starts(standby):
    async def main(_rng):
        async with Swarm(1, managers=3, workers=3) as swarm:
            site = BackupSite(swarm)
            await site.add()
            await site.declare(standby=standby)
            await site.deploy()
            await swarm.run_for(10)
            await site.snapshot()
            row, site.bucket.transfer_s = site.volume, 10
            lost = list(filter(None, (*row.node_ids, row.standby.node_id)))
            for name in lost:
                await swarm.crash(name)

            def as_restored(tx):
                for name in lost:
                    tx.nodes.delete(name)
                with tx.nodes.edit("w3") as node:
                    del node.spec.taints[:]
                with tx.volumes.edit(row.id) as volume:
                    recover(volume, AUTOMATIC)

            await swarm.leader().daemon.manager._ctx.write(as_restored)
            await swarm.run_for(8)
            assert site.mounted() == {}
            await swarm.run_for(60)
            assert list(site.mounted().values()) == [OLD]

    run(main, 1)


def test_the_state_is_saved_after_a_change_and_only_the_recovery_key_opens_it():
    async def scenario(site):
        def states():
            return [
                files["swarm.bak"] for files in site.bucket.files.values() if "swarm.bak" in files
            ]

        await site.swarm.run_for(40)
        count = len(states())
        await site.swarm.run_for(70)
        assert len(states()) == count > 0
        assert not (await site.add()).recovery_key
        added = await site.add(new_recovery_key=True)
        assert not added.repository.recovery_key
        await site.swarm.run_for(40)
        assert EncryptedBackup("state", states()[-1]).open(added.recovery_key).index
        with pytest.raises(PermissionDenied):
            EncryptedBackup("state", states()[0]).open(added.recovery_key)

    simulate(scenario)


def test_a_failed_backup_of_the_state_is_a_problem_until_a_retry_succeeds():
    async def scenario(site):
        def causes():
            [row] = site.view.repositories
            return [problem.cause for problem in state_backup_problems(row, 0)]

        site.bucket.error = Unavailable("no route")
        await site.swarm.run_for(35)
        assert causes()[0].startswith("the swarm's state: no route")
        site.bucket.error = None
        await site.swarm.run_for(100)
        assert causes() == []

    simulate(scenario)


def state(number, owner="a", images=""):
    tags = {"kind": "state", "key": key_id(b"k"), "owner": owner, "images": images}
    return Snapshot(f"{number:02}", number * 1000, tags)


def test_an_image_expires_with_the_last_state_that_lists_it():
    states = [state(n, images=image_id("old" if n == 0 else "listed")) for n in range(11)]
    names = ("old", "listed", "current")
    images = [Snapshot(name, 0, {"kind": "image", "image": image_id(name)}) for name in names]
    assert expired_state_ids([*states, *images], ["current"]) == ["00", "old"]
