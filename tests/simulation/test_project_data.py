"""Ignored files, tracked files and `local` files of a project, in a whole swarm."""

import asyncio

import pytest

from swarmpy.core.model.task import is_running
from swarmpy.core.storage.binds.sources import Source
from swarmpy.manifest.compose import project_files
from swarmpy.pb.specs_pb2 import StackSpec
from tests.manifest.test_file_kinds import track_files, write
from tests.simulation.test_bind_mounts import simulate
from tests.simulation.test_project_edits import API, CONF, WEB, deploy, drain, files, runtime, web

pytestmark = pytest.mark.slow

__all__ = ["simulate"]

UPDATED = (["shop_web"], {})
UNCHANGED = ([], {})
LOCAL = web("x-swarmpy: {data: {/c: local}}")
LOCAL_FILE = LOCAL.replace("./conf", "./conf/site")


async def deploy_as_0_5(shop, text=WEB):
    """That release did not ask Git, and let every file travel."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(project_files, "file_kinds", lambda *_: {})
        patch.setattr(Source, "policies", set())
        return await deploy(shop, text)


async def planned_files(shop, text=WEB, *, verbose=False):
    response, _ = await shop.deploy(text, dry_run=True, reads_findings=True, reads_outcome=True)
    return {
        one.facts.get("action", "keeps"): one.facts["files"]
        for one in response.findings
        if one.code in {"FilesDelivered", "IgnoredFilesKept"} and one.verbose == verbose
    }


@pytest.mark.parametrize("first", [deploy, deploy_as_0_5])
def test_a_clean_clone_deletes_ignored_files_only_in_a_project_directory(simulate, tmp_path, first):
    async def scenario(shop):
        write(tmp_path, {"conf/photo.jpg": "real", "conf/old": "1"})
        track_files(tmp_path)
        await first(shop)
        (tmp_path / "conf/photo.jpg").unlink()
        assert await deploy(shop) == UNCHANGED
        read_only = WEB.replace(":/c", ":/c:ro")
        assert (await deploy(shop, read_only, dry_run=True))[1] == {"StartsEmpty": True}

        (tmp_path / "conf/old").unlink()
        write(tmp_path, {"conf/test.jpg": "test", "conf/site": "two"})
        assert await planned_files(shop) == {
            "adds": "test.jpg",
            "replaces": "site",
            "deletes": "old",
            "keeps": "photo.jpg",
        }
        assert await deploy(shop) == UPDATED
        assert files(shop) == {"site": b"two", "photo.jpg": b"real", "test.jpg": b"test"}

        write(tmp_path, {"conf/photo.jpg": "real"})
        (tmp_path / "conf/test.jpg").unlink()
        assert await deploy(shop) == UNCHANGED
        marked = web("x-swarmpy: {data: {/c: project}}")
        assert await planned_files(shop, marked) == {"deletes": "test.jpg"}
        await deploy(shop, marked)
        (tmp_path / "conf/photo.jpg").unlink()
        shop.configure("three")
        await deploy(shop)
        assert files(shop) == {"site": b"three", "photo.jpg": b"real"}

    simulate(scenario)


def test_a_clean_clone_keeps_the_uncommitted_files_of_the_first_deployment(simulate, tmp_path):
    async def scenario(shop):
        track_files(tmp_path)
        write(tmp_path, {"conf/invoice.csv": "real"})
        await deploy(shop)
        write(tmp_path, {"conf/draft": "1"})
        assert await deploy(shop) == UPDATED
        for name in ("invoice.csv", "draft"):
            (tmp_path / "conf" / name).unlink()
        assert await planned_files(shop) == {"deletes": "draft", "keeps": "invoice.csv"}
        assert await deploy(shop) == UPDATED
        assert files(shop).keys() == {"site", "invoice.csv"}
        write(tmp_path, {"conf/invoice.csv": "real"})
        assert await deploy(shop) == UNCHANGED

    simulate(scenario)


def test_a_verbose_plan_names_the_first_files_and_the_rest_of_a_long_list(simulate, tmp_path):
    async def scenario(shop):
        assert await planned_files(shop, verbose=True) == {"adds": "site"}
        await deploy(shop)
        write(tmp_path, {f"conf/{number:02}": "1" for number in range(22)})
        assert "19 and 2 more" in (await planned_files(shop))["adds"]
        assert await planned_files(shop, verbose=True) == {"adds": "20, 21"}

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.parametrize("first", [deploy, deploy_as_0_5])
def test_tracked_text_follows_the_project_in_a_written_directory(simulate, tmp_path, first):
    async def scenario(shop):
        write(tmp_path, {"conf/db": "\0", "conf/users": "1"})
        track_files(tmp_path)
        await first(shop)
        files(shop).update(passwd=b"task", users=b"task")
        before = dict(files(shop))
        write(tmp_path, {"conf/db": "\0laptop", "conf/users": "2", "conf/acl": "new"})
        assert await deploy(shop) == ([], {"EditsNotDelivered": True})
        shop.configure("two")
        await deploy(shop)
        assert files(shop) == before | {"site": b"two"}
        track_files(tmp_path)
        await deploy(shop)
        assert files(shop) == before | {"site": b"two", "acl": b"new"}
        assert await deploy(shop) == ([], {"EditsNotDelivered": False})
        await shop.send(spec=StackSpec(name="shop"), revision=1)
        assert files(shop) == before

    simulate(scenario)


def test_a_failed_edit_of_a_written_directory_is_undone(simulate, tmp_path):
    async def scenario(shop):
        track_files(tmp_path)
        await deploy(shop, WEB + API)
        files(shop)["passwd"] = b"task"

        def on_start(task):
            if files(shop)["site"] == b"bad" and task.service_name == "shop_web":
                asyncio.get_running_loop().call_later(0.1, runtime(shop).kill, task.id)

        runtime(shop).on_start = on_start
        shop.configure("bad")
        assert "shop_web" in (await deploy(shop, WEB + API, rollback_on_failure=True))[0]
        await shop.swarm.run_for(60)
        assert files(shop) == {"site": b"one", "passwd": b"task"}
        assert any(map(is_running, shop.tasks("shop_web")))

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
@pytest.mark.parametrize(
    ("text", "seed"), [(LOCAL, {"site": b"one"}), (WEB, {})], ids=["local", "empty"]
)
def test_a_data_directory_gets_no_tracked_text(simulate, tmp_path, text, seed):
    async def scenario(shop):
        track_files(tmp_path)
        if not seed:
            (tmp_path / "conf/site").unlink()
        await deploy(shop, text)
        shop.configure("two")
        assert (await deploy(shop, text))[0] == []
        await shop.remove()
        await deploy(shop, text)
        assert files(shop) == seed

    simulate(scenario)


@pytest.mark.accepts("FilesIgnored")
def test_an_edit_that_0_5_has_skipped_waits_for_the_next_update(simulate, tmp_path):
    async def scenario(shop):
        track_files(tmp_path)
        await deploy_as_0_5(shop)
        files(shop)["passwd"] = b"task"
        shop.configure("two")
        await deploy_as_0_5(shop)
        assert await deploy(shop) == ([], {"EditsNotDelivered": False})
        assert await deploy(shop, WEB.replace("app", "next")) == UPDATED
        assert files(shop)["site"] == b"two"

    simulate(scenario)


@pytest.mark.parametrize("mode", ["ro", "rw"])
def test_a_change_in_git_alone_replaces_no_task(simulate, tmp_path, mode):
    async def scenario(shop):
        text = WEB.replace(":/c", f":/c:{mode}")
        await deploy_as_0_5(shop, text)
        assert await deploy(shop, text) == UNCHANGED
        track_files(tmp_path)
        assert await deploy(shop, text) == UNCHANGED

    simulate(scenario)


@pytest.mark.parametrize("has_travelled", [False, True])
def test_a_local_file_is_data_from_the_start(simulate, tmp_path, has_travelled):
    async def scenario(shop):
        def mounted():
            [task] = filter(is_running, shop.tasks("shop_web"))
            [mount] = task.spec.containers[0].mounts
            assert (mount.source, mount.read_only) == (f"{CONF}/site", False)
            return shop.swarm.hosts[task.node_id].runtime.files_at(task.id, "/c")

        if has_travelled:
            _, found = await deploy(shop, WEB.replace("./conf", "./conf/site"))
            assert found == {"ProjectFileReadOnly": False}
        assert await deploy(shop, LOCAL_FILE) == UPDATED
        shop.configure("two")
        assert await deploy(shop, LOCAL_FILE) == UNCHANGED
        assert mounted() == {"": b"one"}
        mounted()[""] = b"task"
        old, [new] = await drain(shop)
        assert new != old
        (tmp_path / "conf/site").unlink()
        assert await deploy(shop, LOCAL_FILE) == UNCHANGED
        await shop.remove()
        shop.use_checkout(tmp_path / "other")
        await deploy(shop, LOCAL_FILE)
        assert mounted() == {"": b"task"}

    simulate(scenario)


def test_a_local_file_that_0_5_has_sent_becomes_writable_with_the_next_update(simulate):
    async def scenario(shop):
        await deploy_as_0_5(shop, LOCAL_FILE)
        assert await deploy(shop, LOCAL_FILE) == ([], {"ProjectFileReadOnly": False})
        assert await deploy(shop, LOCAL_FILE.replace("app", "next")) == UPDATED
        assert list(shop.created().values()) == [[f"{CONF}/site"]]

    simulate(scenario)
