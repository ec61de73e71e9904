"""Restore points in a whole swarm: one instant on several nodes, faults, and retention."""

import asyncio
from collections import Counter
from contextlib import suppress
from itertools import cycle

import pytest

from swarmpy.agent.storage.backups.capture import NodeCapture
from swarmpy.core.model.task import is_running
from swarmpy.core.release import history
from swarmpy.core.storage.restore_points.tags import restore_points, trigger_name
from swarmpy.errors import InUse, TimedOut
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.storage.restore_points.members import stack_data
from swarmpy.manifest.load import load_stack_text
from swarmpy.pb import restore_points_pb2 as pb
from swarmpy.pb import volume_archive_pb2 as steps
from swarmpy.pb.monitoring_pb2 import GetHealthRequest
from tests.simulation.test_backups import BackupSite
from tests.simulation.test_bind_mounts import Shop
from tests.simulation.test_drill import Saved
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

TWO_NODES = """
services:
  app:
    image: app
    volumes: ["media:/data"]
    deploy: {placement: {constraints: [node.id == w1]}}
  db:
    image: app
    volumes: ["rows:/data"]
    deploy: {placement: {constraints: [node.id == w2]}}
volumes: {media: , rows: }
"""
ALL_KINDS = """
services:
  db:
    image: app
    volumes: ["./data:/data", /anonymous, "./cache:/cache", "/srv/other:/other", "plain:/plain",
      "subvolume:/subvolume", "own:/own", "dump:/dump", "none:/none"]
    x-swarmpy: {data: {/cache: disposable}}
volumes:
  plain:
  subvolume: {x-swarmpy: {standby: {every: 10m}}}
  own: {x-swarmpy: {backup: {schedule: "@every 10s", keep: {last: 1}}}}
  dump: {x-swarmpy: {backup: {schedule: "@yearly", command: [echo, dump]}}}
  none: {x-swarmpy: {backup: false}}
"""


def saved(text=TWO_NODES, schedule="@yearly", **policy):
    settings = {"backup": {"schedule": schedule, **policy}}
    return f"x-swarmpy: {settings}{text}"


class PointSite(BackupSite):
    def __init__(self, swarm, directory):
        super().__init__(swarm)
        self.shop = Shop(swarm, directory)

    @property
    def stack(self):
        return self.swarm.newest_view().stacks.resolve("shop")

    def container(self, service):
        """Return the runtime and the id of a service's task. Raises LookupError if none runs."""
        for task in filter(is_running, self.shop.tasks(f"shop_{service}")):
            runtime = self.swarm.hosts[task.node_id].runtime
            if task.id in runtime.running():
                return runtime, task.id
        raise LookupError(service)

    def pauses(self, service):
        runtime, task_id = self.container(service)
        return runtime.pauses[task_id]

    def paused_nodes(self):
        runtimes = {name: host.runtime for name, host in self.swarm.hosts.items()}
        return {name for name, one in runtimes.items() if any(map(one.is_paused, one.running()))}

    async def upload_forever(self):
        """The application stores a file, and then the database stores its row."""
        for service in cycle(("app", "db")):
            while True:
                await asyncio.sleep(0.1)
                with suppress(LookupError):
                    runtime, task_id = self.container(service)
                    if not runtime.is_paused(task_id):
                        break
            files = runtime.files_at(task_id, "/data")
            files["log"] = files.get("log", b"") + b"."

    def points(self):
        return restore_points(self.bucket.snapshots.values(), "main")

    def files(self, point):
        return {member.key: self.bucket.files[member.snapshot.id] for member in point.members}

    def is_of_one_instant(self, point):
        files = self.files(point)
        return len(files["media"]["log"]) - len(files["rows"]["log"]) in {0, 1}

    def counts(self):
        tags = (snapshot.tags for snapshot in self.bucket.snapshots.values())
        return Counter(one["volume"] for one in tags if "volume" in one)

    async def backup(self, stack="shop"):
        return await self.call("BackupStack", pb.BackupStackRequest(stack=stack))

    async def create(self, trigger, **options):
        points = self.swarm.leader().daemon.manager.leader_state().backups.points
        return await points.create("shop", trigger, **options)

    async def reported(self):
        health = await self.call("GetHealth", GetHealthRequest())
        return {problem.reason: problem.cause for problem in health.problems}


@pytest.fixture
def simulate(tmp_path):
    def simulate(scenario, text, managers=1):
        async def main(_rng):
            async with Swarm(1, managers=managers, workers=3) as swarm:
                site = PointSite(swarm, tmp_path)
                site.recovery_key = (await site.add()).recovery_key
                await site.shop.deploy(text)
                writer = asyncio.create_task(site.upload_forever())
                await swarm.run_for(1)
                try:
                    await scenario(site)
                finally:
                    writer.cancel()

        run(main, 1)

    return simulate


@pytest.mark.parametrize("is_paused", [True, False], ids=["in the pause", "in the upload"])
def test_a_cancelled_backup_resumes_the_containers_and_makes_no_point(simulate, is_paused):
    async def scenario(site):
        engine = site.swarm.hosts["w1"].backup_engine
        upload, is_uploading = engine.backup, asyncio.Event()

        async def slow_upload(*arguments):
            is_uploading.set()
            await asyncio.sleep(5)
            return await upload(*arguments)

        engine.backup = slow_upload
        site.swarm.slow("m1", "w2", 0.8)
        call = asyncio.create_task(site.backup())
        while not (site.paused_nodes() if is_paused else is_uploading.is_set()):
            await asyncio.sleep(0.01)
        call.cancel()
        await site.swarm.run_for(3)
        assert not site.paused_nodes()
        await site.swarm.run_for(20)
        assert site.points() == []

    simulate(scenario, saved())


def test_a_node_resumes_only_after_all_have_paused(simulate):
    async def scenario(site):
        running = site.swarm.running_on()
        site.swarm.slow("m1", "w2", 0.8)
        made = await site.backup()
        [point] = site.points()
        assert (point.id, point.at_ms, point.revision) == (made.id, made.at_ms, 1)
        assert site.is_of_one_instant(point)
        assert (site.pauses("app"), site.pauses("db"), site.swarm.running_on()) == (1, 1, running)

    simulate(scenario, saved())


@pytest.mark.slow
def test_a_set_has_each_kind_of_data_under_the_stacks_setting(simulate):
    targets = {
        "./data": "/data",
        "db.1:/anonymous": "/anonymous",
        "plain": "/plain",
        "subvolume": "/subvolume",
    }

    async def scenario(site):
        runtime, task_id = site.container("db")
        for key, target in targets.items():
            runtime.files_at(task_id, target)[key] = b"x"
        await site.swarm.run_for(10)
        [point] = site.points()
        assert site.files(point) == {key: {key: b"x"} for key in targets}
        assert set(stack_data(site.view, site.stack).outside) == {
            "/srv/other",
            "own",
            "dump",
            "none",
        }
        assert set(site.counts().values()) == {1}, "no member is also saved separately"
        assert site.counts()["shop_own"] == 1
        subvolume = site.view.volumes.resolve("shop_subvolume")
        assert "backup-source" not in await runtime.volume_snapshots.snapshots(subvolume.id)

    simulate(scenario, saved(ALL_KINDS, "@every 20s", exclude=["/srv/other"]))


@pytest.mark.long
def test_a_single_subvolume_needs_no_pause(simulate):
    async def scenario(site):
        assert ((await site.backup()).paused_s, site.pauses("db")) == (0, 0)

    text = """
services: {db: {image: app, volumes: ["rows:/data"]}}
volumes: {rows: {x-swarmpy: {standby: {every: 10m}}}}
"""
    simulate(scenario, saved(text))


@pytest.mark.long
def test_a_restore_saves_all_that_it_holds_even_without_a_setting(simulate):
    async def scenario(site):
        volumes = stack_data(site.view, site.stack).volumes
        del volumes["/srv/other"]
        site.container("db")[0].files_at(site.container("db")[1], "/anonymous")["file"] = b"x"
        async with site.swarm.stores()["m1"].update() as tx:
            for row in volumes.values():
                with tx.volumes.edit(row.id) as held:
                    held.hold.owner_id = held.hold.purpose = "restore"
                    held.hold.expires_at_ms = row.updated_at_ms + 50_000
        await site.swarm.run_for(5)
        with pytest.raises(InUse, match="held for a restore"):
            await site.backup()
        point = await site.create(pb.RESTORE_POINT_TRIGGER_RESTORE, hold_id="restore")
        assert [member.key for member in point.members] == list(volumes)
        assert not any(member.snapshot.is_output for member in point.members)

    simulate(scenario, ALL_KINDS)


@pytest.mark.long
def test_no_node_pauses_while_another_one_cannot(simulate):
    async def scenario(site):
        await site.shop.send(spec=load_stack_text(saved(), name="blog", deployed={}).spec)
        async with site.swarm.hosts["w2"].runtime.paused([], 30):
            backups = asyncio.gather(site.backup(), site.backup("blog"))
            await site.swarm.run_for(20)
            assert site.pauses("app") == 0
        assert [point.paused_s < 1 for point in await backups] == [True, True]

    simulate(scenario, saved())


@pytest.mark.long
def test_a_pause_that_was_too_long_is_not_repeated_until_it_would_fit(simulate):
    async def scenario(site):
        data = site.swarm.hosts["w2"].runtime.volume_data
        data.last_pass_s = 4
        await site.swarm.run_for(13)
        assert (site.points(), site.counts(), site.pauses("app")) == ([], {"shop_media": 1}, 2)
        assert "RestorePointFailed" in {event.reason for event in site.view.events}

        data.last_pass_s = 2.9
        await site.swarm.run_for(40)
        assert site.counts() == {"shop_media": 3, "shop_rows": 2}
        assert (site.points(), site.pauses("app")) == ([], 4)
        assert "earlier pauses predict" in (await site.reported())["RestorePointFailed"]

        data.last_pass_s = 1
        await site.swarm.run_for(40)
        assert (len(site.points()), await site.reported()) == (1, {})

        data.last_pass_s = 4
        with pytest.raises(TimedOut, match=r"saved separately instead: media\b"):
            await site.backup()

    simulate(scenario, saved(schedule="@every 20s", pause_limit="3s"))


@pytest.mark.long
@pytest.mark.parametrize("is_manual", [False, True])
def test_a_slow_upload_stops_no_other_volume_and_its_set_survives_retention(simulate, is_manual):
    async def scenario(site):
        engine = site.swarm.hosts["w1"].backup_engine
        upload = engine.backup

        async def slow_upload(*arguments):
            await asyncio.sleep(70)
            return await upload(*arguments)

        engine.backup = slow_upload
        manual = (
            asyncio.create_task(site.create(pb.RESTORE_POINT_TRIGGER_MANUAL)) if is_manual else None
        )
        await site.swarm.run_for(69)
        newest_ms = site.view.volumes.resolve("shop_rows").backup.snapshot_at_ms
        await site.swarm.run_for(10)
        [point] = site.points()
        assert site.is_of_one_instant(point)
        assert newest_ms > point.at_ms + 30_000
        assert manual is None or manual.result().id == point.id

    simulate(scenario, saved(schedule="@every 20s", keep={"last": 1}))


@pytest.mark.long
@pytest.mark.parametrize("fault", ["leader", "node", "partition", "all"])
@pytest.mark.parametrize("step", ["PREPARED", "READY", "PAUSED", "last pass", "upload", "half"])
def test_a_fault_leaves_no_mixed_point_and_no_pause(simulate, monkeypatch, step, fault):
    barrier = NodeCapture._barrier
    reached = set()

    async def slow_barrier(self, number):
        if self._job.volumes[0].node_ids == ["w2"]:
            reached.add(steps.CaptureStep.Name(number).removeprefix("CAPTURE_STEP_"))
            await asyncio.sleep(1)
        await barrier(self, number)
        if number == steps.CAPTURE_STEP_PAUSED:
            reached.add("last pass")

    monkeypatch.setattr(NodeCapture, "_barrier", slow_barrier)

    async def scenario(site):
        swarm = site.swarm
        engine = swarm.hosts["w2"].backup_engine
        upload = engine.backup

        async def late_upload(*arguments):
            reached.add("upload")
            await asyncio.sleep(2)
            reached.add("half")
            return await upload(*arguments)

        engine.backup = late_upload
        site.bucket.transfer_s = 1
        swarm.hosts["w2"].runtime.volume_data.last_pass_s = 2
        await swarm.until(lambda: step in reached, 20, step)
        assert (site.points(), site.counts()["shop_media"]) == ([], step == "half")
        leader = swarm.leader().name
        victims = {"leader": [leader], "node": ["w2"], "partition": [], "all": list(swarm.hosts)}
        for name in victims[fault]:
            await swarm.crash(name)
        if fault == "partition":
            swarm.partition(leader, "w2")
        await swarm.run_for(4.1)
        assert site.paused_nodes() == set()
        swarm.heal()
        for name in victims[fault]:
            swarm.restart(name)
        await swarm.until(site.points, 90, "the next restore point")
        assert all(map(site.is_of_one_instant, site.points()))

    text = saved(schedule="@every 20s", pause_limit="4s")
    simulate(scenario, text, managers=3 if fault == "leader" else 1)


@pytest.mark.long
def test_a_revision_and_its_secret_stay_as_long_as_their_point(simulate, monkeypatch):
    monkeypatch.setattr(history, "REVISIONS_KEPT", 1)

    def version(number):
        text = TWO_NODES.replace("image: app", f"image: app:{number}\n    secrets: [word]")
        return saved(
            f"{text}secrets: {{word: {{content: v{number}}}}}", "@every 20s", keep={"last": 1}
        )

    async def scenario(site):
        await site.create(pb.RESTORE_POINT_TRIGGER_UPGRADE)
        for number in (2, 3, 4):
            await site.shop.deploy(version(number))
            await site.backup()
        await site.swarm.run_for(25)
        found = [(trigger_name(point), point.revision) for point in site.points()]
        assert found == [("upgrade", 1), ("manual", 4), ("schedule", 4)]
        assert site.counts() == {"shop_media": 3, "shop_rows": 3}
        spec, _ = stack_revisions.find(site.view, "shop", 1)
        assert spec.secrets[0].data == b"v1"

        await site.create(pb.RESTORE_POINT_TRIGGER_UPGRADE)
        await site.swarm.run_for(25)
        await site.shop.deploy(version(5))
        assert sorted(row.number for row in site.view.stack_revisions) == [4, 5]

    simulate(scenario, version(1))


@pytest.mark.long
def test_points_outlast_their_stack_and_expire_when_it_is_deployed_again(simulate):
    text = saved(schedule="@every 20s", keep={"last": 1})

    async def scenario(site):
        await site.swarm.run_for(8)
        [point] = site.points()
        await site.shop.remove()
        await site.swarm.run_for(30)
        listed = await site.call("ListRestorePoints", pb.ListRestorePointsRequest(stack="shop"))
        assert (listed.points, site.counts()) == ([point], {"shop_media": 2, "shop_rows": 2})
        await site.shop.deploy(text)
        await site.swarm.run_for(15)
        [later] = site.points()
        assert later.revision_id != point.revision_id
        assert site.counts() == {"shop_media": 1, "shop_rows": 1}

    simulate(scenario, text)


@pytest.mark.slow
def test_a_drill_verifies_the_newest_point_also_behind_later_snapshots(simulate, tmp_path):
    found = []

    async def scenario(site):
        await site.backup()
        await site.swarm.run_for(20)
        found.extend([Saved(site.swarm.world.repositories, site.recovery_key), *site.points()])

    simulate(scenario, saved())
    repository, point = found
    member = repository.snapshot

    def drill():
        return repository.drill(tmp_path)["restore point of shop"]

    assert (drill().result, drill().snapshot_id, drill().note) == ("verified", point.id, "")
    repository.add(member, "later", 1, point="interrupted")
    assert (drill().result, "different instants" in drill().note) == ("verified", True)
    del repository.bucket.files[member.id]
    assert drill().result == "failed"
    del repository.bucket.snapshots[member.id]
    assert drill().result == "missing"
