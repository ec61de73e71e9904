"""One backup setting for a whole stack, in a whole swarm."""

from dataclasses import replace

import grpc
import pytest

from swarmpy.pb import backups_pb2 as pb
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.restore_points_pb2 import BackupStackRequest
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.users_pb2 import AddUserRequest
from swarmpy.pb.what_if_pb2 import NodeWhatIfRequest
from tests.simulation.test_backups import BackupSite
from tests.simulation.test_bind_mounts import DATA, Shop
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

PLAIN = """
services:
  db:
    image: app
    volumes: ["./data:/data", "./logs:/logs", "named:/named", /anonymous, "./cache:/cache"]
    x-swarmpy: {data: {/cache: disposable}}
    deploy: {placement: {constraints: [node.role == worker]}}
volumes: {named: }
"""
SAVED = "x-swarmpy: {backup: {schedule: '@every 20s'}}" + PLAIN
UNDECLARED = """
services:
  db: {image: app, volumes: [/srv/db:/db, ./acme.json:/acme.json, "legacy:/legacy"]}
volumes: {legacy: {external: true}}
"""
TARGETS = ("/data", "/logs", "/named", "/anonymous")


@pytest.fixture
def simulate(tmp_path):
    def simulate(scenario):
        async def main(_rng):
            async with Swarm(1, managers=1, workers=3) as swarm:
                await BackupSite(swarm).add()
                await scenario(Shop(swarm, tmp_path))

        run(main, 1)

    return simulate


def covered(shop):
    rows = shop.swarm.newest_view().volumes
    return sorted(row.spec.name for row in rows if row.spec.HasField("backup"))


def objects(response, code):
    return sorted(name for one in response.findings if one.code == code for name in one.objects)


def files(shop, target):
    [node] = shop.db_nodes()
    runtime = shop.swarm.hosts[node].runtime
    [task_id] = runtime.running()
    return runtime.files_at(task_id, target)


@pytest.mark.accepts("LessProtection")
def test_a_rollback_keeps_the_setting_and_its_removal_is_a_risk(simulate):
    async def scenario(shop):
        await shop.deploy(PLAIN)
        response, changed = await shop.deploy(SAVED)
        names = covered(shop)
        assert (len(names), changed) == (len(TARGETS), [])
        assert DATA in objects(response, "BackupPlanned")
        assert not objects(response, "DataUnprotected")
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert covered(shop) == names
        response, _ = await shop.deploy(PLAIN)
        assert (objects(response, "LessProtection"), covered(shop)) == (names, [])
        assert not objects((await shop.deploy(PLAIN))[0], "LessProtection")

    simulate(scenario)


@pytest.mark.accepts("LessProtection")
def test_host_paths_and_external_volumes_are_covered_unless_excluded(simulate, tmp_path):
    (tmp_path / "acme.json").touch()
    file = DATA.replace("data", "acme.json")

    async def scenario(shop):
        shop.swarm.hosts["w1"].runtime.volume_data.create_external("legacy")["row"] = b"1"
        response, _ = await shop.deploy("x-swarmpy: {backup: true}" + UNDECLARED)
        assert covered(shop) == ["/srv/db", file, "legacy"]
        assert not objects(response, "DataUnprotected")
        point = await shop.swarm.client().BackupStack(BackupStackRequest(stack="shop"))
        assert sorted(one.volume for one in point.members) == covered(shop)
        with pytest.raises(grpc.aio.AioRpcError, match="no service mounts"):
            await shop.deploy("x-swarmpy: {backup: {exclude: [/srv/bd]}}" + UNDECLARED)
        setting = "x-swarmpy: {backup: {exclude: [/srv/db, legacy, ./acme.json]}}"
        response, _ = await shop.deploy(setting + UNDECLARED)
        assert objects(response, "LessProtection") == ["/srv/db", file, "legacy"]
        assert covered(shop) == []

    simulate(scenario)


def test_a_host_path_that_members_could_read_from_its_backups_is_a_risk(simulate):
    text = "\nservices: {db: {image: app, volumes: [/srv/db:/db]}}"

    async def scenario(shop):
        await shop.deploy(text)
        await shop.swarm.client().AddUser(AddUserRequest(name="ann", namespace="shop", role="view"))
        for setting, expected in (("true", ["/srv/db"]), ("{paths: [/srv/db]}", [])):
            response, _ = await shop.deploy(f"x-swarmpy: {{backup: {setting}}}{text}", dry_run=True)
            assert objects(response, "LessProtection") == expected

    simulate(scenario)


def test_data_that_does_not_fit_twice_is_a_risk(simulate):
    async def scenario(shop):
        runtime = shop.swarm.hosts["w1"].runtime
        runtime.volume_data.create_external("legacy")["row"] = b"1" * 2**20
        runtime.space = replace(runtime.space, free_bytes=runtime.space.total_bytes // 10 + 2**10)
        text = UNDECLARED.replace("/srv/db:/db, ./acme.json:/acme.json, ", "")
        response, _ = await shop.deploy("x-swarmpy: {backup: true}" + text, dry_run=True)
        [risk] = (one for one in response.findings if one.code == "LessProtection")
        assert (risk.facts["cause"], "backup.exclude" in risk.remedy) == ("BackupDoesNotFit", True)
        response, _ = await shop.deploy("x-swarmpy: {backup: {exclude: [legacy]}}" + text)
        assert not objects(response, "LessProtection")

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("order", [1, -1])
def test_all_data_returns_on_another_node_and_the_task_waits_for_it(simulate, order):
    async def scenario(shop):
        swarm, client = shop.swarm, shop.swarm.client()
        text = SAVED.replace("./cache:", "")
        await shop.deploy(text)
        for target in TARGETS:
            files(shop, target)["file"] = target.encode()
        await swarm.run_for(45)
        [lost], names = shop.db_nodes(), covered(shop)
        loss = await client.NodeWhatIf(NodeWhatIfRequest(node=lost))
        assert {one.name: one.recovery for one in loss.data} == dict.fromkeys(names, "restore")
        await swarm.crash(lost)
        await swarm.run_for(30)
        await client.RemoveNode(api.RemoveNodeRequest(node=lost, force=True))
        for name in names[::order]:
            await swarm.run_for(5)
            assert shop.db_nodes() == []
            await client.RestoreSnapshot(pb.RestoreSnapshotRequest(volume=name))
        await swarm.run_for(20)
        assert [files(shop, one) for one in TARGETS] == [{"file": x.encode()} for x in TARGETS]
        assert ((await shop.deploy(text))[1], covered(shop)) == ([], names)

    simulate(scenario)


@pytest.mark.slow
def test_a_directory_without_a_backup_must_be_put_on_the_new_node(simulate):
    async def scenario(shop):
        swarm, client = shop.swarm, shop.swarm.client()
        await shop.deploy(SAVED)
        files(shop, "/data")["file"] = b"rows"
        await swarm.run_for(30)
        [lost] = shop.db_nodes()
        await swarm.crash(lost)
        await client.RemoveNode(api.RemoveNodeRequest(node=lost, force=True))
        for name in covered(shop):
            row = await client.RestoreSnapshot(pb.RestoreSnapshotRequest(volume=name))
        await swarm.run_for(15)
        assert shop.db_nodes() == []
        swarm.hosts[row.restore.node_id].runtime.directories[DATA.replace("data", "cache")] = {}
        await shop.deploy(SAVED)
        assert files(shop, "/data") == {"file": b"rows"}

    simulate(scenario)


def test_the_plan_states_the_disk_space_of_the_copies(simulate):
    async def scenario(shop):
        await shop.deploy(PLAIN)
        for target in (*TARGETS, "/cache"):
            files(shop, target)["file"] = bytes(1 << 20)
        response, _ = await shop.deploy(SAVED, dry_run=True)
        [note] = (one for one in response.findings if one.code == "BackupNeedsSpace")
        assert dict(note.facts) == {"size_mib": "4", "node": shop.db_nodes()[0]}

    simulate(scenario)


@pytest.mark.accepts("LessProtection")
@pytest.mark.slow
def test_backups_outlast_their_stack_until_a_file_ends_them(simulate):
    async def scenario(shop):
        def snapshots():
            return {row.backup.snapshot_id for row in shop.swarm.newest_view().volumes} - {""}

        await shop.deploy(SAVED)
        files(shop, "/anonymous")["file"] = b"rows"
        names = covered(shop)
        await shop.swarm.client().RemoveStack(api.RemoveStackRequest(stack="shop"))
        await shop.swarm.run_for(15)
        before = snapshots()
        await shop.swarm.run_for(25)
        assert (covered(shop), len(snapshots() - before)) == (names, len(TARGETS))
        response, _ = await shop.deploy(PLAIN)
        assert (objects(response, "LessProtection"), covered(shop)) == (names, [])

    simulate(scenario)
