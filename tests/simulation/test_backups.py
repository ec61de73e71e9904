"""Backups to repositories in a whole swarm: schedules, retention, and failures at every step."""

import asyncio
from compression import bz2, gzip, lzma, zstd

import pytest

from swarmpy.core.model.volumes import engine_name
from swarmpy.core.status.backup import repository_problems, volume_backup_problems
from swarmpy.errors import (
    AlreadyExists,
    InUse,
    NotFound,
    StorageCorrupt,
    StorageFull,
    TimedOut,
    Unavailable,
    WrongState,
)
from swarmpy.manager.health.backup_notes import backup_notes
from swarmpy.pb import backups_pb2 as pb
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.dispatcher_pb2 import ExecOutput
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_NODE
from swarmpy.pb.volume_move_pb2 import MoveVolumeRequest
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from tests.simulation.test_volume_archives import NEW, OLD, Site
from tests.support.builders import service_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

LOCATION, PASSWORD = "rest:https://user:url-secret@backups.test/", "correct horse"


class BackupSite(Site):
    @property
    def volume(self):
        return self.view.volumes.resolve("data")

    @property
    def runtime(self):
        return self.swarm.hosts[self.volume.node_ids[0]].runtime

    @property
    def bucket(self):
        return self.swarm.hosts["m1"].backup_engine.repositories[LOCATION]

    def saved(self):
        """Return the files of the volume's snapshots, oldest first."""
        snapshots = self.bucket.snapshots.values()
        return [self.bucket.files[item.id] for item in snapshots if "volume" in item.tags]

    def write(self, files):
        [mounted] = self.mounted().values()
        mounted.clear()
        mounted.update(files)

    async def call(self, method, request):
        with convert_grpc_errors():
            return await getattr(self.client, method)(request, timeout=60)

    async def add(self, name="main", location=LOCATION, password=PASSWORD, **fields):
        access = {"location": location, "password": password, "environment": {"KEY": "env-secret"}}
        request = pb.AddRepositoryRequest(repository=name, access=access, **fields)
        return await self.call("AddRepository", request)

    async def start(self, schedule="@every 20s", **policy):
        await self.add()
        await self.declare(backup={"schedule": schedule, **policy} if schedule else None)
        await self.deploy()

    async def snapshot(self, **fields):
        with convert_grpc_errors():
            request = pb.SnapshotVolumeRequest(volume="data", **fields)
            return [progress async for progress in self.client.SnapshotVolume(request)][-1]

    def problems(self):
        rows = self.view.repositories
        return [problem.reason for row in rows for problem in repository_problems(row)]

    async def listed(self, volume="data"):
        return await self.call("ListVolumeSnapshots", pb.ListVolumeSnapshotsRequest(volume=volume))


def simulate(scenario, managers=1, workers=3):
    async def main(_rng):
        async with Swarm(1, managers=managers, workers=workers) as swarm:
            await scenario(BackupSite(swarm))

    run(main, 1)


def test_a_repository_is_stored_only_if_it_opens_and_never_shows_its_credentials():
    async def scenario(site):
        added = await site.add()
        assert (added.initialized, added.repository.is_default) == (True, True)
        with pytest.raises(WrongState, match="password is wrong"):
            await site.add(password="other")
        with pytest.raises(AlreadyExists, match="as 'main'"):
            await site.add("alias")
        with pytest.raises(NotFound):
            await site.add(location="/elsewhere")
        assert [row.access.password for row in site.view.repositories] == [PASSWORD]

        await site.add("second", "/mnt/backups", make_default=True)
        assert (await site.add()).updated
        listed = await site.call("ListRepositories", pb.ListRepositoriesRequest())
        assert [row.is_default for row in listed.repositories] == [False, True]
        shown = f"{added}{listed}{list(site.view.events)}"
        assert [text for text in (PASSWORD, "url-secret", "env-secret") if text in shown] == []

    simulate(scenario)


def test_a_check_stores_its_outcome_and_includes_the_nodes_that_use_the_repository():
    async def scenario(site):
        await site.start("@yearly")
        check = pb.VerifyRepositoryRequest()
        site.bucket.is_damaged = True
        with pytest.raises(StorageCorrupt):
            await site.call("VerifyRepository", check)
        assert "RepositoryCheckFailed" in site.problems()
        site.bucket.is_damaged = False
        await site.call("VerifyRepository", check)
        assert "RepositoryCheckFailed" not in site.problems()

        [node] = site.volume.node_ids
        site.swarm.hosts[node].backup_engine.repositories = {}
        with pytest.raises(WrongState, match=f"node {node} cannot use main"):
            await site.call("VerifyRepository", check)
        with pytest.raises(InUse, match="used by data"):
            await site.call("RemoveRepository", pb.RemoveRepositoryRequest(repository="main"))

    simulate(scenario)


def test_scheduled_backups_restart_nothing_and_retention_spares_the_last_good_ones():
    async def scenario(site):
        await site.start(keep={"last": 2})
        running = site.swarm.running_on()
        for number in range(4):
            site.write({"n": b"%d" % number})
            await site.swarm.run_for(20)
        assert site.saved() == [{"n": b"2"}, {"n": b"3"}]
        good = site.volume.backup.snapshot_id

        site.runtime.volume_data.last_pass_s = 11
        await site.swarm.run_for(45)
        assert "needs a longer pause than 10 s" in site.volume.backup.error
        assert (site.volume.backup.snapshot_id, len(site.saved())) == (good, 2)

        site.runtime.volume_data.last_pass_s = 0
        site.write({})
        await site.swarm.run_for(80)
        assert site.saved() == [{"n": b"3"}, {}, {}], "the last one with data stays"
        assert not site.volume.backup.error
        assert site.swarm.running_on() == running

    simulate(scenario)


def test_states_expire_without_any_keep_unless_the_repository_is_append_only():
    async def scenario(site):
        await site.add(state_schedule="@every 30s", append_only=True)
        await site.add()  # as to change its credentials
        await site.swarm.run_for(420)
        assert (len(site.bucket.snapshots) > 11, site.bucket.prunes) == (True, 0)
        await site.add(append_only=False)
        await site.swarm.run_for(5)
        assert (len(site.bucket.snapshots), site.bucket.prunes) == (10, 1)

    simulate(scenario, workers=0)


def test_a_refused_deletion_is_a_problem_until_the_repository_is_append_only():
    async def scenario(site):
        await site.start(keep={"last": 1})
        site.bucket.refuses_deletions = True
        await site.swarm.run_for(45)
        [problem] = repository_problems(site.view.repositories.resolve("main"))
        assert (problem.reason, "--append-only" in problem.remedy) == ("RetentionFailed", True)
        await site.add(append_only=True)
        await site.swarm.run_for(25)
        assert (site.problems(), len(site.saved())) == ([], 3)

    simulate(scenario)


def test_an_unreachable_repository_is_a_problem_until_a_backup_succeeds():
    async def scenario(site):
        await site.start(keep={"last": 1})
        site.bucket.error = Unavailable("the storage is unreachable")
        await site.swarm.run_for(20)
        assert "unreachable" in site.volume.backup.error
        assert site.problems() == ["RetentionFailed"]
        assert site.runtime.volume_data.staging == {}, "the tasks were not disturbed"
        site.bucket.error = None
        await site.swarm.run_for(20)
        assert (site.saved(), site.volume.backup.error) == ([OLD], "")
        assert "RetentionFailed" not in site.problems()

    simulate(scenario)


def test_a_new_volume_of_the_same_name_lists_the_old_snapshots_and_removes_none():
    async def scenario(site):
        await site.start(keep={"last": 1})
        await site.swarm.run_for(20)
        old, runtime = site.volume.id, site.runtime
        await site.call("RemoveService", api.RemoveServiceRequest(service="db"))
        await site.swarm.run_for(5)
        await site.call("RemoveVolume", api.RemoveVolumeRequest(volume="data", force=True))
        await site.swarm.run_for(20)
        assert runtime.volume_data.staging == {}
        assert len((await site.listed()).snapshots) == 1
        with pytest.raises(NotFound):
            await site.listed("never-existed")

        await site.declare(backup={"schedule": "@every 10s", "keep": {"last": 1}})
        await site.deploy(files=NEW)
        await site.swarm.run_for(30)
        assert site.saved() == [OLD, NEW]
        ids = [item.volume_id for item in (await site.listed()).snapshots]
        assert ids == [old, site.volume.id]

    simulate(scenario)


def test_what_prevents_backups_is_reported_before_one_is_due():
    async def scenario(site):
        await site.declare(backup={"schedule": "@yearly"})
        await site.deploy()
        assert site.volume.backup.error == "the swarm has no backup repository"
        await site.add()
        await site.swarm.run_for(1)
        assert not site.volume.backup.error

    simulate(scenario)


def test_a_volume_with_a_copy_on_each_node_is_reported():
    async def scenario(site):
        await site.add()
        await site.declare(VOLUME_SCOPE_NODE, backup={"schedule": "@every 5s"})
        spec = service_spec("db", replicas=2)
        spec.task.placement.max_replicas_per_node = 1
        await site.deploy(spec)
        await site.swarm.run_for(10)
        assert "a separate copy on each node" in site.volume.backup.error
        assert site.saved() == []

    simulate(scenario)


def test_a_manual_backup_without_a_schedule_leaves_no_copy_and_no_problem():
    async def scenario(site):
        await site.start(schedule="")
        data = site.runtime.volume_data
        data.capacity_bytes = 1
        with pytest.raises(StorageFull) as full:
            await site.snapshot()
        assert "room for a second copy" in full.value.remedy
        data.capacity_bytes, site.bucket.error = None, Unavailable("the storage is unreachable")
        with pytest.raises(WrongState, match="unreachable"):
            await site.snapshot()
        assert not site.volume.HasField("backup")

        site.bucket.error = None
        result = await site.snapshot()
        await site.swarm.run_for(1)
        assert (site.saved(), data.staging) == ([OLD], {})
        assert site.volume.backup.snapshot_id == result.snapshot.id

        data.delete(engine_name(site.volume))
        data.create_external(engine_name(site.volume))
        with pytest.raises(WrongState, match="was replaced"):
            await site.snapshot()
        assert site.saved() == [OLD]

    simulate(scenario)


def test_the_copy_has_what_was_written_until_the_pause():
    async def scenario(site):
        await site.start("@yearly", pause_limit_s=3)
        site.runtime.volume_data.last_pass_s = 4
        with pytest.raises(TimedOut):
            await site.snapshot()
        site.runtime.volume_data.last_pass_s, site.bucket.transfer_s = 2, 10
        backup = asyncio.create_task(site.snapshot())
        await site.swarm.run_for(5)
        site.write(NEW)
        assert (await backup).paused_s == pytest.approx(2, abs=0.1)
        assert site.saved() == [OLD]

    simulate(scenario)


def test_a_subvolume_is_read_from_a_snapshot_without_a_pause():
    async def scenario(site):
        await site.add()
        await site.declare(standby={"interval_s": 600})
        await site.deploy()
        assert (await site.snapshot()).paused_s == 0
        await site.swarm.run_for(1)
        assert (site.saved(), site.runtime.volume_data.staging) == ([OLD], {})
        assert "backup-source" not in await site.runtime.volume_snapshots.snapshots(site.volume.id)

    simulate(scenario)


def prints(site, data):
    """Let every backup command print this, and exit with 0."""

    async def run_command(*_args, **_options):
        yield ExecOutput(stdout=data, stderr=b"no such table")
        yield ExecOutput(exited=True)

    site.runtime.exec = run_command


def backup_reasons(site):
    problems = volume_backup_problems(site.volume, site.volume.updated_at_ms, is_mounted=True)
    return [one.reason for one in (*problems, *backup_notes([site.volume]))]


def test_an_empty_compressed_stream_is_no_backup():
    async def scenario(site):
        await site.start("@yearly", command={"args": ["dump"]})
        for module in (gzip, bz2, lzma, zstd):
            prints(site, module.compress(b""))
            with pytest.raises(WrongState, match="empty compressed stream: no such table"):
                await site.snapshot()
            prints(site, module.compress(b"row"))
            await site.snapshot()
        assert len(site.saved()) == 4

    simulate(scenario)


def test_the_last_full_output_outlasts_a_shrinkage():
    full, header = {"output": b"row" * 9000}, {"output": b"header"}

    async def scenario(site):
        await site.start(command={"args": ["dump"]}, keep={"last": 1})
        for saved in (full, header, header):
            prints(site, saved["output"])
            await site.swarm.run_for(30)
        assert (site.saved(), backup_reasons(site)) == ([full, header], ["BackupShrunk"])
        await site.snapshot()
        await site.swarm.run_for(30)
        assert (site.saved()[0], backup_reasons(site)) == (full, [])
        prints(site, full["output"])
        await site.swarm.run_for(30)
        assert not site.volume.backup.HasField("before_shrinkage")

    simulate(scenario)


def test_new_data_gets_its_first_backup_within_minutes():
    async def scenario(site):
        await site.start("@yearly")
        await site.swarm.run_for(5)
        assert (site.saved(), backup_reasons(site)) == ([], ["FirstBackupPending"])
        await site.swarm.run_for(310)
        assert (site.saved(), backup_reasons(site)) == ([OLD], [])
        await site.swarm.run_for(310)
        assert len(site.saved()) == 1

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "saved", "error"),
    [
        (["echo", "dump"], [{"output": b"dump\n"}], ""),
        (["sh", "-c", "exit 3"], [], "exited with 3"),
        (["cat"], [], "printed nothing"),
        (["missing"], [], "did not start"),
    ],
)
def test_only_the_output_of_a_successful_command_is_saved(args, saved, error):
    async def scenario(site):
        await site.start(command={"args": args})
        await site.swarm.run_for(20)
        assert site.saved() == saved
        assert error in site.volume.backup.error
        assert bool(error) == bool(site.volume.backup.error)

    simulate(scenario)


def test_a_move_does_not_wait_for_a_backup_which_follows_it():
    async def scenario(site):
        await site.start("@every 1m")
        source, [node] = site.runtime, site.volume.node_ids
        [target] = {"w1", "w2"} - {node}
        site.bucket.transfer_s = 1000
        await site.swarm.run_for(60)
        assert source.volume_data.staging, "the backup is running"
        site.bucket.transfer_s = 0
        await site.call("MoveVolume", MoveVolumeRequest(volume="data", node=target))
        await site.swarm.run_for(45)
        assert (site.mounted(), site.saved()) == ({target: OLD}, [OLD])
        assert source.volume_data.staging == {}
        assert "VolumeBackupFailed" not in {event.reason for event in site.view.events}

    simulate(scenario)


@pytest.mark.parametrize("victim", ["leader", "node"])
def test_an_interrupted_backup_is_repeated(victim):
    async def scenario(site):
        await site.start("@every 2m")
        site.bucket.transfer_s = 20
        await site.swarm.run_for(125)
        name = site.swarm.leader().name if victim == "leader" else site.volume.node_ids[0]
        await site.swarm.hosts[name].stop_daemon()
        await site.swarm.run_for(2)
        site.swarm.hosts[name].boot()
        assert site.saved() == []
        await site.swarm.run_for(95)
        assert (site.saved(), site.volume.backup.error) == ([OLD], "")

    simulate(scenario)


def test_a_backup_from_a_clock_that_was_ahead_is_an_event():
    async def scenario(site):
        await site.start()
        site.swarm.skew("m1", 7200)
        await site.swarm.run_for(60)
        site.swarm.skew("m1", 0)
        count = len(site.saved())
        await site.swarm.run_for(90)
        assert len(site.saved()) > count
        assert any("its schedule continues from now" in one.message for one in site.view.events)

    simulate(scenario)
