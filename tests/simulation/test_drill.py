"""What a drill reports and what a restore chooses, for the repository of a simulated swarm."""

import asyncio
import copy
from dataclasses import replace
from functools import cache

import pytest

from swarmpy.core.storage.backups.snapshots import SEQUENCE_TAG
from swarmpy.core.storage.recovery.standby_copies import StandbyCopy
from swarmpy.daemon.restore.repository_restore import RepositoryRestore
from swarmpy.daemon.restore.saved_swarm import RestoreSource, SavedSwarm
from swarmpy.daemon.storage.drill import Drill
from swarmpy.errors import Ambiguous, StorageFull
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.pb.control_pb2 import CreateVolumeRequest
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_BOUND, VOLUME_BINDING_PER_NODE, Volume
from tests.simulation.test_backups import LOCATION, BackupSite
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.runtime.backups import FakeBackupEngine
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

BOUND = {"binding": VOLUME_BINDING_BOUND, "node_ids": ["w1"]}
UNSAVED = {
    "plain": BOUND,
    "cache": {"binding": VOLUME_BINDING_PER_NODE, "node_ids": ["w1", "w2"]},
    "path": {**BOUND, "host_path": {"path": "/srv", "users": [{"workload": "web"}]}},
    "anon": {**BOUND, "anonymous": {"workload": "web", "target": "/var/lib/x"}},
}


class Saved:
    """A copy of the repository, with one snapshot of the volume `data` and a later state."""

    def __init__(self, repositories, key):
        self.repositories, self.key = copy.deepcopy(repositories), key
        self.bucket = self.repositories[LOCATION]
        self.snapshot, self.state = (self.newest(kind) for kind in ("volume", "state"))
        self.notes = []

    def newest(self, kind):
        return [one for one in self.bucket.snapshots.values() if one.tags["kind"] == kind][-1]

    def add(self, like, id_, after_s, **tags):
        at_ms = self.state.at_ms + after_s * 1000
        sequence = max(1, int(self.state.tags[SEQUENCE_TAG]) + after_s)
        tags = {**like.tags, SEQUENCE_TAG: str(sequence), **tags}
        self.bucket.snapshots[id_] = replace(like, id=id_, at_ms=at_ms, tags=tags)
        self.bucket.files[id_] = self.bucket.files[like.id]

    def run(self, work, engine=FakeBackupEngine, **fields):
        async def main(_rng):
            source = RestoreSource(RepositoryAccess(location=LOCATION), self.key, **fields)
            clock = VirtualClock(asyncio.get_running_loop())
            return await work(
                SavedSwarm(source, engine(self.repositories, {}, clock), self.notes.append)
            )

        return run(main, 1)

    def drill(self, scratch, **fields):
        findings = self.run(lambda saved: Drill(saved, scratch).run(), **fields)
        return {finding.name: finding for finding in findings}


@cache
def simulated_repository():
    async def main(_rng):
        async with Swarm(1, managers=1, workers=3) as swarm:
            site = BackupSite(swarm)
            key = (await site.add()).recovery_key
            await site.declare(backup={"schedule": "@yearly"})
            await site.deploy()
            await site.snapshot()
            await swarm.run_for(35)

            def add_rows(tx):
                for name, fields in UNSAVED.items():
                    tx.volumes.create(Volume(id=name, spec={"name": name}, **fields))

            ctx = swarm.leader().daemon.manager._ctx
            await ctx.write(add_rows)
            await swarm.run_for(35)
            return swarm.hosts["w1"].backup_engine.repositories, key

    return run(main, 1)


@pytest.fixture
def saved():
    return Saved(*simulated_repository())


def test_a_drill_lists_what_is_verified_and_what_is_not_saved_and_changes_nothing(saved, tmp_path):
    before = copy.deepcopy(saved.repositories)
    found = saved.drill(tmp_path)
    assert {name: finding.result for name, finding in found.items()} == {
        "state": "verified",
        "volume data": "verified",
        "volume plain": "not_saved",
        "volume cache": "not_saved",
        "host path /srv": "not_saved",
        "anonymous volume anon": "not_saved",
    }
    assert found["volume data"].at_ms == saved.snapshot.at_ms
    assert (saved.repositories, list(tmp_path.iterdir())) == (before, [])


def test_a_single_snapshot_is_no_earlier_history(saved, tmp_path):
    saved.bucket.snapshots = {saved.state.id: saved.state}
    saved.drill(tmp_path)
    assert not [note for note in saved.notes if "trial" in note]


def test_a_backup_from_before_a_change_of_the_default_repository_is_found(tmp_path):
    async def main(_rng):
        async with Swarm(1, managers=1, workers=3) as swarm:
            site = BackupSite(swarm)
            key = (await site.add()).recovery_key
            await site.declare(backup={"schedule": "@yearly"})
            await site.deploy()
            await site.snapshot()
            await site.add("new", f"{LOCATION}new", make_default=True)
            unused = CreateVolumeRequest(spec={"name": "unused", "backup": {"schedule": "@daily"}})
            await site.call("CreateVolume", unused)
            await swarm.run_for(35)
            return swarm.hosts["w1"].backup_engine.repositories, key

    found = Saved(*run(main, 1)).drill(tmp_path)
    assert (found["volume data"].result, found["volume unused"].result) == ("verified", "not_saved")


def test_a_volume_with_a_backup_key_and_no_snapshot_is_missing(saved, tmp_path):
    snapshots = saved.bucket.snapshots
    for key in [key for key, one in snapshots.items() if one.tags["kind"] == "volume"]:
        del snapshots[key]
    assert saved.drill(tmp_path)["volume data"].result == "missing"


def test_an_unreadable_snapshot_fails(saved, tmp_path):
    del saved.bucket.files[saved.snapshot.id]
    assert saved.drill(tmp_path)["volume data"].result == "failed"


def test_the_room_is_checked_before_anything_is_restored(saved, tmp_path):
    class Huge(FakeBackupEngine):
        async def size_bytes(self, _access, _snapshot_id):
            return 1 << 60

    with pytest.raises(StorageFull, match="no room for the drill"):
        saved.drill(tmp_path, engine=Huge)
    assert not [note for note in saved.notes if note.startswith("verifying")]


def test_after_a_trial_the_snapshot_flag_chooses_the_volumes_too(saved, tmp_path):
    saved.add(saved.state, "trialstate", 10, owner="trial")
    saved.add(saved.snapshot, "real", 20)
    saved.add(saved.snapshot, "trial", 30, owner="trial")
    with pytest.raises(Ambiguous, match=f"--snapshot {saved.state.id[:8]}"):
        saved.drill(tmp_path)
    found = saved.drill(tmp_path, snapshot_id=saved.state.id[:8])
    assert found["volume data"].snapshot_id == "real"


@pytest.mark.parametrize(
    ("after_s", "has_backup", "fields", "result", "warning"),
    [
        (5, True, {}, "its backup is of", ""),
        (5, False, {}, "it has no backup", ""),
        (-5, True, {}, "", ""),
        (5, True, {"not_after_ms": 1 << 50}, "", "because --at was given"),
    ],
)
def test_a_newer_standby_copy_is_used_or_offered(
    saved, after_s, has_backup, fields, result, warning
):
    snapshot_id = f"round-{saved.snapshot.at_ms + after_s * 1000:013d}-x"
    standby = StandbyCopy(saved.snapshot.tags["volume-id"], "w9", snapshot_id, "/p", "/p q/data")
    if not has_backup:
        snapshots = saved.bucket.snapshots.items()
        saved.bucket.snapshots = {key: one for key, one in snapshots if "volume" not in one.tags}

    async def choose(swarm):
        await swarm.read_state()
        await (job := RepositoryRestore(swarm)).choose_copies([standby])
        return "".join(job.results), "".join(job.warnings)

    results, warnings = saved.run(choose, **fields)
    assert (bool(results), bool(warnings)) == (bool(result), bool(warning))
    assert result in results
    assert warning in warnings
    assert ("cd '/p q/data' && tar" in warnings) == bool(warning)
