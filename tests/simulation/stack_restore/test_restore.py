"""What the restore of a stack returns, keeps and refuses, in a whole swarm."""

import pytest

from swarmpy.core.release.history import rollback_target
from swarmpy.core.release.rollback.restrictions import with_restrictions
from swarmpy.errors import InUse, InvalidInput, NotFound, StorageFull, WrongState
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.backups_pb2 import SnapshotVolumeRequest
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUCCEEDED
from swarmpy.pb.stack_restore_pb2 import STACK_RESTORE_PHASE_SAVING
from swarmpy.pb.volume_move_pb2 import MoveVolumeRequest
from tests.simulation.stack_restore.site import FILE, NEW, OLD, SETTING, WORKER, simulate

pytestmark = pytest.mark.slow

ROLLBACK = api.DeployStackRequest(spec={"name": "shop"}, revision=1)


def history(site):
    return releases_of(site.view, site.stack.id)


def test_a_restore_returns_data_and_revision_and_a_second_one_undoes_it(tmp_path):
    async def scenario(site):
        await site.swarm.run_for(30)
        store = site.swarm.leader().daemon.store
        index = store.index
        plan = await site.begin(force=False, dry_run=True)
        assert store.index == index
        changes = {(one.name, one.action) for one in plan.changes}
        assert changes >= {("shop_key", "updated"), ("shop_worker", "removed")}
        assert (plan.restore.point_id, plan.obstacles) == (site.point.id, [])
        assert not site.stack.HasField("restore")

        await site.restore()
        assert (site.state(), site.starts) == (OLD, [OLD, OLD])
        assert history(site)[-1].outcome == REVISION_OUTCOME_SUCCEEDED
        assert rollback_target(history(site)) is None
        await site.restore()
        assert (site.state(), site.starts[2:]) == (NEW, [NEW, NEW, NEW])
        await site.restore(not_after_ms=site.point.at_ms, data_only=True)
        assert site.state() == ({"new"}, {"old"})

    simulate(scenario, tmp_path)


def test_bad_requests_and_other_commands_during_a_restore_are_refused(tmp_path):
    async def scenario(site):
        for fields, error in (
            ({"force": False}, WrongState),
            ({"point_id": "zzzz"}, NotFound),
            ({"point_id": "../x"}, InvalidInput),
            ({"point_id": "a", "not_after_ms": 1}, InvalidInput),
            ({"not_after_ms": 1}, NotFound),
            ({"not_after_ms": -1}, InvalidInput),
            ({"source": "other"}, NotFound),
            ({"source": "a,b"}, InvalidInput),
        ):
            with pytest.raises(error):
                await site.begin(**fields)
        site.backups.bucket.transfer_s = 10
        await site.begin()
        await site.swarm.run_for(5)
        assert site.state() == NEW, "the stack runs during the download"
        await site.reach(lambda restore, _: restore.phase == STACK_RESTORE_PHASE_SAVING)
        for command in (
            site.begin,
            lambda: site.deploy("newer"),
            lambda: site.call("DeployStack", ROLLBACK),
            lambda: site.call("SetStopped", api.SetStoppedRequest(stack="shop")),
            lambda: site.call("MoveVolume", MoveVolumeRequest(volume="shop_rows", node="m1")),
        ):
            with pytest.raises(InUse, match="restore"):
                await command()
        await site.finish()
        assert site.state() == OLD

    simulate(scenario, tmp_path)


@pytest.mark.sample(1)
@pytest.mark.parametrize("rolls_back_first", [False, True])
@pytest.mark.parametrize("action", ["update_config: {failure_action: rollback}, ", ""])
def test_no_automatic_rollback_starts_the_undone_revision(tmp_path, action, rolls_back_first):
    text = FILE.replace("deploy: {", "deploy: {" + action)

    async def scenario(site):
        for host in site.swarm.hosts.values():
            host.runtime.settings_of = lambda spec: (
                {} if spec.image.endswith(":new") else {"exit_after_s": "1", "exit_code": "1"}
            )
        if rolls_back_first:
            await site.call("DeployStack", ROLLBACK)
            await site.swarm.run_for(30)
        await site.restore()
        await site.swarm.run_for(40)
        assert history(site)[-1].outcome == REVISION_OUTCOME_FAILED
        await site.deploy("broken", text)
        await site.swarm.run_for(60)
        assert OLD in site.starts
        assert ({"new"}, {"old"}) not in site.starts

    simulate(scenario, tmp_path, old=text, new=text + WORKER)


@pytest.mark.long
def test_todays_restrictions_and_backup_settings_stay(tmp_path):
    old = FILE + "    x-swarmpy: {ingress: [{host: shop.test, port: 80}]}\n"
    new = old.replace("port: 80", "port: 80, allow: [10.0.0.0/8]").replace("yearly", "monthly")

    async def scenario(site):
        await site.restore()
        [route] = (part for row in site.view.routes for part in with_restrictions(row))
        assert any(one.HasField("ip_allow_list") for one in route.filters)
        assert {row.spec.backup.schedule for row in site.view.volumes} == {"@monthly"}
        assert site.state() == OLD

    simulate(scenario, tmp_path, old=old, new=new)


@pytest.mark.sample(1)
@pytest.mark.parametrize("setting", [SETTING, ""])
def test_another_stack_gets_only_the_data(tmp_path, setting):
    async def scenario(site):
        await site.deploy("test", FILE.replace(SETTING, setting), name="staging")
        site.write("test", "staging")
        secrets = list(site.view.secrets)
        await site.restore("staging", source="shop")
        assert site.state("staging") == ({"test"}, {"old"})
        assert (site.state(), site.starts, list(site.view.secrets)) == (NEW, [], secrets)
        assert site.view.volumes.resolve("staging_rows").spec.HasField("backup") == bool(setting)

    simulate(scenario, tmp_path)


@pytest.mark.long
def test_data_outside_the_set_and_a_foreign_mount_need_the_flag(tmp_path):
    dump = "{rows: , dump: {x-swarmpy: {backup: {command: [dump]}}}}"
    text = FILE.replace("{rows: }", dump).replace("/anonymous", "/anonymous, 'dump:/dump'")
    reader = """
    services: {reader: {image: reader, volumes: ["shop_rows:/rows:ro"]}}
    volumes: {shop_rows: {external: true}}
    """

    async def scenario(site):
        await site.deploy("", reader, name="reports")
        with pytest.raises(WrongState, match=r"dump keeps its current data.*reports_reader"):
            await site.begin()
        await site.restore(allow_incomplete=True)
        [(runtime, task)] = site.running("reports")
        assert (site.state(), runtime.files_at(task.id, "/rows")["shop"]) == (OLD, b"old")

    simulate(scenario, tmp_path, old=text, new=text)


@pytest.mark.sample(1)
@pytest.mark.parametrize("flag", ["allow_incomplete", "no_backup", "force"])
def test_a_full_repository_ends_a_restore_unless_it_skips_the_backup(tmp_path, flag):
    async def scenario(site):
        await site.begin(**{flag: True})
        await site.reach(lambda restore, _: restore.phase == STACK_RESTORE_PHASE_SAVING)
        site.backups.bucket.error = StorageFull("the bucket is full")
        result = await site.finish()
        assert not result.undo_point_id
        if flag == "no_backup":
            assert (result.error, site.state()) == ("", OLD)
        else:
            assert "--no-backup" in result.remedy
            assert site.state() == NEW

    simulate(scenario, tmp_path)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.long
def test_a_host_path_without_a_backup_setting_is_saved_before_it_is_replaced(tmp_path):
    text = FILE.replace("./media", "/srv/media").replace("!= w1", "== w2")
    shop = text.replace("'@yearly'", "'@yearly', paths: [/srv/media]")
    staging = text.replace(SETTING, "").replace("== w2", "== w1")

    async def scenario(site):
        await site.deploy("test", staging, name="staging")
        site.write("test", "staging")
        result = await site.restore("staging", source="shop")
        assert site.state("staging") == ({"test"}, {"old"})
        await site.restore("staging", point_id=result.undo_point_id)
        assert (site.state("staging"), site.state()) == (({"test"}, {"test"}), NEW)

    simulate(scenario, tmp_path, old=shop, new=shop)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.long
@pytest.mark.parametrize("is_removed", [False, True])
def test_a_volume_that_the_upgrade_has_replaced_returns(tmp_path, is_removed):
    async def scenario(site):
        if is_removed:
            await site.call("RemoveVolume", api.RemoveVolumeRequest(volume="shop_rows", force=True))
            await site.swarm.run_for(10)
        await site.restore()
        assert site.state() == OLD
        await site.restore()
        assert site.state() == NEW

    simulate(scenario, tmp_path, new=FILE.replace("rows:", "rows2:"))


@pytest.mark.long
def test_a_stopped_stack_stays_stopped(tmp_path):
    async def scenario(site):
        await site.call("SetStopped", api.SetStoppedRequest(stack="shop", stopped=True))
        await site.restore()
        assert (site.starts, site.stored()) == ([], {"old"})
        await site.call("SetStopped", api.SetStoppedRequest(stack="shop"))
        await site.swarm.run_for(15)
        assert site.starts == [OLD, OLD, OLD]

    simulate(scenario, tmp_path, old=FILE + WORKER, new=FILE)


@pytest.mark.long
def test_separate_snapshots_are_restored_with_their_distance(tmp_path):
    async def scenario(site):
        await site.deploy("old")
        site.write("old")
        for row in list(site.view.volumes):
            request = SnapshotVolumeRequest(volume=row.spec.name)
            *_, last = [one async for one in site.swarm.client().SnapshotVolume(request)]
            await site.swarm.run_for(5)
        await site.deploy("new")
        site.write("new")
        result = await site.restore(point_id=last.snapshot.id)
        assert (result.spread_ms // 5000, site.state()) == (2, OLD)

    simulate(scenario, tmp_path, old="")


@pytest.mark.long
def test_only_the_data_is_restored_after_a_rollback_has_failed_on_the_new_data(tmp_path):
    async def scenario(site):
        def settings_of(spec):
            is_refused = spec.image == "db:old" and site.stored() == {"new"}
            return {"exit_after_s": "1", "exit_code": "1"} if is_refused else {}

        for host in site.swarm.hosts.values():
            host.runtime.settings_of = settings_of
        await site.call("DeployStack", ROLLBACK)
        await site.swarm.run_for(40)
        await site.restore(data_only=True)
        assert ({"new"}, {"old"}) not in site.starts
        assert site.state() == OLD

    simulate(scenario, tmp_path, new=FILE)


@pytest.mark.long
def test_no_migration_or_cron_job_of_the_undone_revision_runs(tmp_path):
    awaited = "{db: {condition: service_started}, job: {condition: service_completed_successfully}}"
    old = FILE.replace("[db]", awaited)
    old += "  job: {image: 'job:$TAG', labels: {fake.exit_after_s: '1'}}\n"
    new = old + "  cron: {image: 'cron:$TAG', x-swarmpy: {cron: '@every 5s'}}\n"

    async def scenario(site):
        await site.restore()
        assert [one for one in site.starts if one != NEW] == [OLD, OLD]
        assert (site.state(), list(site.view.cron_jobs)) == (OLD, [])

    simulate(scenario, tmp_path, old=old, new=new)
