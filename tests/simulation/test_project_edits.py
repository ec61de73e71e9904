"""Edits to a writable directory of the project, in a whole swarm."""

import asyncio

import grpc
import pytest

from swarmpy.core.findings.finding import is_risk, kind_name
from swarmpy.core.model.task import is_running
from swarmpy.core.storage.binds.follow import Follower
from swarmpy.kubernetes.decode.load import load_objects
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, AVAILABILITY_DRAIN
from swarmpy.pb.what_if_pb2 import NodeWhatIfRequest
from tests.simulation.test_bind_mounts import BASELINE, simulate

pytestmark = pytest.mark.slow

__all__ = ["simulate"]

CONF = "/var/lib/swarmpy-projects/shop/conf"
WEB = "services:\n  web: {image: app, volumes: ['./conf:/c']}\n"
API = "  api: {image: app, volumes: ['./conf:/c:ro']}\n"


def web(more):
    return WEB.replace("]}", f"], {more}}}")


def runtime(shop):
    return shop.swarm.hosts[shop.tasks("shop_web")[0].node_id].runtime


def files(shop):
    return runtime(shop).directories[CONF]


async def deploy(shop, text=WEB, **fields):
    """Return the changed services, and whether each warning is a risk."""
    response, changed = await shop.deploy(text, reads_findings=True, reads_outcome=True, **fields)
    found = (one for one in response.findings if one.severity > FINDING_SEVERITY_NOTE)
    return sorted(changed), {kind_name(one): is_risk(one) for one in found}


async def deploy_as_0_4(shop, text):
    """Store the stack as release 0.4 did, which seeded a directory and kept no record of it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Follower, "query", None)
        await deploy(shop, text)
    assert not list(shop.swarm.newest_view().secrets)


@pytest.mark.parametrize("first", [deploy, deploy_as_0_4])
def test_an_edit_rolls_its_services_and_a_rollback_undoes_it(simulate, tmp_path, first):
    async def scenario(shop):
        await first(shop, WEB + API)
        shop.use_checkout(tmp_path / "other")
        (tmp_path / "other/conf/site").chmod(0o664)
        assert await deploy(shop, WEB + API) == ([], {})
        shop.configure("two")
        for dry_run, text in ((True, b"one"), (False, b"two")):
            assert await deploy(shop, WEB + API, dry_run=dry_run) == (["shop_api", "shop_web"], {})
            assert files(shop) == {"site": text}
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert files(shop) == {"site": b"one"}

    simulate(scenario)


@pytest.mark.parametrize("first", [deploy, deploy_as_0_4])
@pytest.mark.parametrize("text", [WEB + API, web("deploy: {update_config: {order: start-first}}")])
def test_a_failed_release_brings_the_earlier_files_back(simulate, first, text):
    async def scenario(shop):
        await first(shop, text)
        killed = []

        def on_start(task):
            if files(shop)["site"] == b"bad" and task.service_name == "shop_web":
                killed.append(task.id)
                asyncio.get_running_loop().call_later(0.1, runtime(shop).kill, task.id)

        runtime(shop).on_start = on_start
        shop.configure("bad")
        await deploy(shop, text, rollback_on_failure=True)
        await shop.swarm.run_for(60)
        assert killed
        assert files(shop) == {"site": b"one"}
        assert any(map(is_running, shop.tasks("shop_web")))

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.parametrize(("key", "text"), [("local", b"one"), ("project", b"two")])
def test_a_written_directory_gets_no_edits_until_the_file_says_what_it_is(simulate, key, text):
    async def scenario(shop):
        await deploy(shop)
        files(shop)["upload"] = b"task"
        assert await deploy(shop) == ([], {})
        shop.configure("two")
        for is_new in (True, False):
            assert await deploy(shop) == ([], {"EditsNotDelivered": is_new})
        assert await deploy(shop, web(f"x-swarmpy: {{data: {{/c: {key}}}}}")) == (["shop_web"], {})
        assert files(shop) == {"site": text, "upload": b"task"}
        response, _ = await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert "EditsNotDelivered" not in {kind_name(one) for one in response.findings}
        assert files(shop) == {"site": b"one", "upload": b"task"}

    simulate(scenario)


def test_a_task_that_writes_after_the_plan_keeps_its_directory(simulate):
    async def scenario(shop):
        await deploy(shop)
        node, stop = runtime(shop), runtime(shop).stop

        async def write_and_stop(*args):
            files(shop)["dump"] = b"task"
            return await stop(*args)

        node.stop = write_and_stop
        shop.configure("two")
        assert await deploy(shop) == (["shop_web"], {})
        assert files(shop) == {"site": b"one", "dump": b"task"}
        [task] = filter(is_running, shop.tasks("shop_web"))
        assert CONF in task.status.warnings[0]
        assert "EditsNotDelivered" in (await deploy(shop))[1]

    simulate(scenario)


def test_a_deployment_of_one_service_is_not_undone_by_a_restart_of_another(simulate):
    async def scenario(shop):
        await deploy(shop, WEB + API)
        shop.configure("two")
        await deploy(shop, WEB + API, services=["web"])
        runtime(shop).kill(next(filter(is_running, shop.tasks("shop_api"))).id)
        await shop.swarm.run_for(15)
        assert files(shop) == {"site": b"two"}

    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.parametrize("written", [{}, {"upload": b"task"}])
@pytest.mark.parametrize("text", [WEB.replace(":/c", ":/c:ro"), f"services:\n{API}"])
def test_the_end_of_the_last_writer_is_a_risk_only_if_it_has_written(simulate, written, text):
    async def scenario(shop):
        await deploy(shop, WEB + API)
        files(shop).update(written)
        shop.configure("two")
        _, found = await deploy(shop, text)
        assert found == ({"StartsEmpty": True} if written else {})

    simulate(scenario)


def test_a_file_that_names_the_path_on_the_node_keeps_the_latest_files(simulate):
    async def scenario(shop):
        await deploy(shop)
        shop.configure("two")
        await deploy(shop)
        await deploy(shop, WEB.replace("./conf", CONF))
        assert files(shop) == {"site": b"two"}

    simulate(scenario)


def test_a_large_directory_is_delivered(simulate):
    async def scenario(shop):
        await deploy(shop)
        shop.configure("x" * (3 << 20))
        await deploy(shop)
        assert len(files(shop)["site"]) == 3 << 20

    simulate(scenario)


@pytest.mark.long
def test_a_large_directory_with_a_reader_and_a_mounted_file_is_delivered(simulate, tmp_path):
    """mailcow mounts its web directory in these three ways."""
    text = WEB.replace(":/c", ":/c:z") + API + "  job: {image: app, volumes: ['./conf/site:/s:z']}"

    async def scenario(shop):
        for number in range(2000):
            (tmp_path / f"conf/{number}.php").write_bytes(bytes(7000))
        await deploy(shop, text)
        assert (await deploy(shop, text))[0] == []
        shop.configure("two")
        assert (await deploy(shop, text))[0] == ["shop_api", "shop_job", "shop_web"]
        assert (len(files(shop)), files(shop)["site"]) == (2001, b"two")

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
def test_a_checkout_on_a_node_is_never_written(simulate, tmp_path):
    async def scenario(shop):
        checkout = shop.swarm.hosts["w1"].runtime.directories[f"{tmp_path}/conf"] = {"site": b"one"}
        await deploy(shop)
        shop.use_checkout(tmp_path / "other")
        shop.configure("two")
        for _ in range(2):
            assert await deploy(shop) == ([], {"LocalFilesNotSent": True})
        assert checkout == {"site": b"one"}

    simulate(scenario)


@pytest.mark.parametrize(("mode", "is_on_node"), [("ro", False), ("rw", False), ("ro", True)])
def test_a_stack_still_deploys_once_it_has_members(simulate, tmp_path, mode, is_on_node):
    async def scenario(shop):
        text = WEB.replace(":/c", f":/c:{mode}")
        for host in shop.swarm.hosts.values() if is_on_node else ():
            host.runtime.paths[f"{tmp_path}/conf"] = PATH_STATE_PRESENT
        await deploy(shop, text)
        await shop.swarm.client().ApplyObjects(load_objects([("ns", BASELINE)]).builder.request())
        assert await deploy(shop, text) == (["shop_web"] * is_on_node, {})
        assert await deploy(shop, text.replace("app", "next")) == (["shop_web"], {})

    simulate(scenario)


def test_replicas_are_a_risk_only_once_a_task_has_written(simulate):
    async def scenario(shop):
        await deploy(shop)
        scaled = web("deploy: {replicas: 2}")
        assert await deploy(shop, scaled, dry_run=True) == (["shop_web"], {})
        files(shop)["app.db"] = b"row"
        assert (await deploy(shop, scaled, dry_run=True))[1] == {"ConcurrentWriters": True}

    simulate(scenario)


async def drain(shop):
    """Drain the node of the stack, and return it with the nodes that run its tasks then."""
    [node] = {one.node_id for one in filter(is_running, shop.swarm.newest_view().tasks)}
    for availability in (AVAILABILITY_DRAIN, AVAILABILITY_ACTIVE):
        async with shop.swarm.stores()["m1"].update() as tx:
            with tx.nodes.edit(node) as row:
                row.spec.availability = availability
        await shop.swarm.run_for(40 if availability == AVAILABILITY_DRAIN else 0)
    return node, [one.node_id for one in filter(is_running, shop.swarm.newest_view().tasks)]


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.sample(1)
@pytest.mark.parametrize("written", [{}, {"upload": b"task"}])
def test_a_drain_moves_the_directory_and_its_stack_to_one_node(simulate, written):
    text = WEB + API + "  db: {image: app, volumes: ['d:/d']}\n  job: {image: app}\nvolumes: {d: }"

    async def scenario(shop):
        await deploy(shop, text)
        files(shop).update(written)
        for _ in range(2):
            old, nodes = await drain(shop)
            assert nodes == [nodes[0]] * 4
            assert CONF not in shop.swarm.hosts[old].runtime.directories
            assert await deploy(shop, text) == ([], {})
        shop.configure("two")
        assert (await deploy(shop, text))[1] == ({"EditsNotDelivered": True} if written else {})
        found = shop.swarm.hosts[nodes[0]].runtime.directories[CONF]
        assert found == {"site": b"one" if written else b"two", **written}
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert found == {"site": b"one", **written}

    simulate(scenario)


@pytest.mark.slow
def test_a_deployment_that_a_move_overtakes_does_not_return_to_the_old_copy(simulate, monkeypatch):
    async def scenario(shop):
        async def after_the_switch(*args):
            reports, draining = await compare(*args), asyncio.create_task(drain(shop))
            await shop.swarm.stores()["m1"].until(
                lambda view: any(row.move.switched_at_ms for row in view.volumes), ("volumes",)
            )
            draining.cancel()
            monkeypatch.undo()
            return reports

        await deploy(shop)
        compare = StorageBroker.compare_files
        monkeypatch.setattr(StorageBroker, "compare_files", after_the_switch)
        with pytest.raises(grpc.RpcError, match="has just moved"):
            await deploy(shop)
        assert await deploy(shop) == ([], {"OtherCopiesUnused": False})

    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.slow
def test_a_directory_does_not_follow_a_service_that_no_longer_mounts_it(simulate):
    async def scenario(shop):
        await deploy(shop)
        files(shop)["upload"] = b"task"
        [old] = shop.tasks("shop_web")
        text = web(f"deploy: {{placement: {{constraints: [node.id != {old.node_id}]}}}}")
        await deploy(shop, text.replace("./conf", "./other"))
        row = shop.swarm.newest_view().volumes.resolve(CONF)
        assert (row.node_ids, row.HasField("move")) == ([old.node_id], False)

    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.slow
def test_a_rollback_finds_a_directory_whose_mount_was_dropped_during_a_move(simulate):
    async def scenario(shop):
        await deploy(shop)
        files(shop)["upload"] = b"task"
        store, draining = shop.swarm.stores()["m1"], asyncio.create_task(drain(shop))
        await store.until(lambda view: any(row.move.id for row in view.volumes), ("volumes",))
        await deploy(shop, "services: {web: {image: app}}")
        await draining
        assert not store.view.volumes.resolve(CONF).host_path.users
        await shop.swarm.client().RollbackService(api.RollbackServiceRequest(service="shop_web"))
        await shop.swarm.run_for(15)
        [task] = filter(is_running, shop.tasks("shop_web"))
        assert store.view.volumes.resolve(CONF).node_ids == [task.node_id]
        assert "upload" in shop.swarm.hosts[task.node_id].runtime.directories[CONF]

    simulate(scenario)


def test_a_drain_overwrites_no_directory_and_then_stops_no_task(simulate):
    async def scenario(shop):
        await deploy(shop)
        hosts = shop.swarm.hosts.values()
        before = [dict(x.runtime.directories.setdefault(CONF, {"other": b"x"})) for x in hosts]
        old, nodes = await drain(shop)
        assert (nodes, [x.runtime.directories[CONF] for x in hosts]) == ([old], before)

    simulate(scenario)


@pytest.mark.parametrize(
    "other",
    [
        "volumes: ['./conf/db:/d']",
        "volumes: ['./conf/tmp:/d'], x-swarmpy: {data: {/d: disposable}}",
        "volumes: ['./conf:/c:ro'], deploy: {mode: global}",
    ],
)
def test_a_directory_on_which_another_mount_depends_does_not_move(simulate, other):
    async def scenario(shop):
        await deploy(shop, WEB + f"  other: {{image: app, {other}}}")
        assert {row.host_path.movable for row in shop.swarm.newest_view().volumes} == {False}

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.parametrize("placeholders", [[], [".gitkeep", "logs/.gitkeep"]])
def test_a_directory_that_was_created_empty_is_data(simulate, tmp_path, placeholders):
    async def scenario(shop):
        (tmp_path / "conf/site").unlink()
        for file in (tmp_path / "conf" / name for name in placeholders):
            file.parent.mkdir(exist_ok=True)
            file.touch()
        await deploy(shop)
        shop.configure("laptop")
        for is_new in (True, False):
            assert await deploy(shop) == ([], {"EditsNotDelivered": is_new})
        assert "site" not in files(shop)
        await deploy(shop, web("x-swarmpy: {data: {/c: project}}"))
        assert files(shop)["site"] == b"laptop"

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.parametrize(
    ("text", "step"),
    [("edit", "tee shop_web -- /c/site < ./conf/site"), ("\0", f"copy it to {CONF} on the node")],
)
def test_an_edit_of_a_file_that_a_task_has_written_names_a_step_that_works(simulate, text, step):
    async def scenario(shop):
        await deploy(shop)
        files(shop)["site"] = b"generated"
        shop.configure(text)
        response, _ = await shop.deploy(WEB, reads_findings=True)
        [remedy] = (one.remedy for one in response.findings if is_risk(one))
        assert step in remedy
        assert "project instead" not in remedy
        files(shop)["site"] = text.encode()
        assert (await deploy(shop))[1] == {}

    simulate(scenario)


@pytest.mark.accepts("StartsEmpty")
@pytest.mark.parametrize(
    ("mode", "remedy"), [("rw", "reattach"), ("ro", "reattach"), ("rw", "constrain")]
)
def test_data_that_is_copied_after_a_drain_keeps_its_backups(simulate, mode, remedy):
    text = WEB.replace("]", f", 'up:/up', '/srv/x:/x:{mode}']") + "volumes: {up: }"

    async def scenario(shop):
        def backups():
            rows = shop.swarm.newest_view().volumes
            return {(x.id, x.spec.name, x.backup.snapshot_id) for x in rows}

        client, hosts = shop.swarm.client(), shop.swarm.hosts
        hosts["w1"].runtime.paths["/srv/x"] = PATH_STATE_PRESENT
        await deploy(shop, text)
        async with shop.swarm.stores()["m1"].update() as tx:
            for key, *_ in backups():
                with tx.volumes.edit(key) as row:
                    row.backup.snapshot_id = "1"
        before, loss = backups(), await client.NodeWhatIf(NodeWhatIfRequest(node="w1"))
        assert set(loss.drain.blocked_volumes) == {CONF, "shop_up"}
        await client.UpdateNode(api.UpdateNodeRequest(node="w1", availability=AVAILABILITY_DRAIN))
        await shop.swarm.run_for(15)
        [event] = (one for one in shop.swarm.newest_view().events if one.reason == "DataStays")
        assert "tasks that use /srv/x wait" in event.message
        hosts["w2"].runtime.paths["/srv/x"] = PATH_STATE_PRESENT
        if remedy == "reattach":
            await client.ReattachVolume(api.ReattachVolumeRequest(volume="/srv/x", node="w2"))
        else:
            hosts["w2"].runtime.directories[CONF] = {"site": b"one"}
            rule = "], deploy: {placement: {constraints: [node.id == w2]}}"
            await deploy(shop, text.replace("]", rule))
        await shop.swarm.run_for(40)
        assert [x.node_id for x in filter(is_running, shop.tasks("shop_web"))] == ["w2"]
        assert before <= backups()
        assert remedy == "constrain" or (await deploy(shop, text))[0] == []

    simulate(scenario)


def test_a_reader_that_is_deployed_alone_keeps_the_directory_of_its_writer(simulate):
    async def scenario(shop):
        await deploy(shop, WEB + API)
        files(shop)["upload"] = b"task"
        assert await deploy(shop, WEB + API, services=["api"]) == ([], {})

    simulate(scenario)
