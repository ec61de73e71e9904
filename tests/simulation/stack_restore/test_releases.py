"""A restore returns what ran at its point, and is no more open than the stack is today."""

import asyncio

import pytest

from swarmpy.core.container.images import digests_for
from swarmpy.core.release.history import history_lines, rollback_target
from swarmpy.manager.deploy.history.stack_revisions import revisions_of
from swarmpy.pb.control_pb2 import RollbackServiceRequest
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED
from swarmpy.pb.restore_points_pb2 import BackupStackRequest
from swarmpy.rpc.call_warnings import reported_to
from tests.simulation.stack_restore.site import SETTING, simulate

pytestmark = pytest.mark.slow

FILE = (
    SETTING
    + """
volumes: {rows: }
configs: {settings: {environment: TAG}}
services:
  db: {image: "db:1", restart: always, volumes: ["rows:/rows"]}
  migrate: {image: app, command: [migrate, $TAG], configs: [settings]}
  web:
    image: app
    command: [web, $TAG]
    restart: always
    configs: [settings]
    depends_on: {migrate: {condition: service_completed_successfully}}
"""
)


def digest(tag):
    return {"app": "sha256:" + tag.encode().hex().ljust(64, "0")}


async def fail_a_release(site, failing, first=FILE):
    """Deploy `old`, and then `new`, whose service `failing` exits with an error."""
    site.migrations = []

    def observe(runtime):
        def on_start(task):
            name, tag = [*task.spec.containers[0].args, "", ""][:2]
            is_failing = (name, tag) == (failing, "new")
            site.migrations += [tag] if name == "migrate" else []
            if is_failing or name == "migrate":
                asyncio.get_running_loop().call_later(0.1, runtime.kill, task.id, int(is_failing))

        runtime.on_start = on_start

    for host in site.swarm.hosts.values():
        observe(host.runtime)
    await site.deploy("old", first, image_digests=digest("old"))
    await site.swarm.run_for(330)
    await site.deploy("new", FILE, image_digests=digest("new"))
    await site.swarm.run_for(120)


def web(site):
    """Return the version of the running web task: its argument, its image and its config."""
    [task] = (task for _, task in site.running() if task.service_name == "shop_web")
    [container] = task.spec.containers
    pins = digests_for(site.view.services.resolve("shop_web"))
    image = container.image.partition("@")[2] or pins["app"]
    config = site.view.configs.get(container.configs[0].id).spec.data.decode()
    return container.args[1], bytes.fromhex(image[7:13]).decode(), config


@pytest.mark.parametrize("failing", ["web", "migrate"])
def test_a_restore_and_its_undo_return_what_served_after_a_partial_rollback(tmp_path, failing):
    async def scenario(site):
        await fail_a_release(site, failing)
        assert web(site) == ("old", "old", "old")
        point = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        await site.deploy("fix", FILE, image_digests=digest("fix"))
        assert web(site) == ("fix", "fix", "fix")
        site.migrations.clear()
        await site.restore(point_id=point.id)
        assert (web(site), site.migrations) == (("old", "old", "old"), [])
        await site.restore()
        assert web(site) == ("fix", "fix", "fix")
        await site.restore()
        assert web(site) == ("old", "old", "old")

    simulate(scenario, tmp_path, old="")


@pytest.mark.parametrize("is_recorded", [True, False])
def test_a_point_keeps_the_revisions_that_it_needs(tmp_path, monkeypatch, is_recorded):
    """A point of release 0.6 records and pins only one revision."""
    if not is_recorded:
        attempt = "swarmpy.manager.storage.restore_points.attempt"
        monkeypatch.setattr(f"{attempt}.revision_ids", lambda point: {point.revision_id})
        monkeypatch.setattr(
            "swarmpy.core.storage.restore_points.tags._parse_returned", lambda _: None
        )

    async def scenario(site):
        await fail_a_release(site, "web")
        point = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        for number in range(12):
            await site.deploy(f"v{number:02}", FILE, image_digests=digest(f"v{number:02}"))
        assert [row.number for row in revisions_of(site.view, site.stack.id)][:3] == [1, 2, 5]
        await site.restore(point_id=point.id)
        assert web(site) == ("old", "old", "old")

    simulate(scenario, tmp_path, old="")


def test_a_version_that_has_started_no_task_does_not_count(tmp_path):
    async def scenario(site):
        await fail_a_release(site, "")
        unplaceable = FILE.replace(
            "restart: always\n", "deploy: {placement: {constraints: [node.id == x]}}\n"
        )
        await site.deploy("big", unplaceable, image_digests=digest("big"))
        point = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        assert "shop_web" in point.returned.revision_ids
        await site.restore()
        assert "shop_web" in {task.service_name for _, task in site.running()}
        assert web(site) == ("new", "new", "new")

    simulate(scenario, tmp_path, old="")


def test_a_version_that_a_user_has_rolled_back_does_not_return(tmp_path):
    async def scenario(site):
        await fail_a_release(site, "")
        await site.call("RollbackService", RollbackServiceRequest(service="shop_web"))
        await site.swarm.run_for(30)
        served = web(site)
        assert served[:2] == ("old", "old")
        await site.call("BackupStack", BackupStackRequest(stack="shop"))
        await site.restore()
        assert web(site) == served

    simulate(scenario, tmp_path, old="")


def test_a_service_that_a_failed_release_drops_keeps_its_config(tmp_path):
    text = FILE + "  admin: {image: admin, restart: always, configs: [settings]}\n"

    async def scenario(site):
        await fail_a_release(site, "web", first=text)
        [task] = (task for _, task in site.running() if task.service_name == "shop_admin")
        assert site.view.configs.get(task.spec.containers[0].configs[0].id).spec.data == b"old"

    simulate(scenario, tmp_path, old="")


def test_the_history_shows_each_restore_and_no_rollback_crosses_one(tmp_path):
    async def scenario(site):
        await site.restore()
        await site.restore(point_id=site.point.id)
        await site.restore(point_id=site.point.id, data_only=True)
        revisions = revisions_of(site.view, site.stack.id)
        lines = list(history_lines(revisions))
        assert [(row.number, row.reason[:17]) for row in lines[2:]] == [
            (3, "restored 1 with i"),
            (3, "restored 1 with i"),
            (3, "restored the data"),
        ]
        assert {row.outcome for row in lines} == {REVISION_OUTCOME_SUCCEEDED}
        assert rollback_target(revisions) is None

    simulate(scenario, tmp_path)


def test_the_plan_does_not_warn_against_the_restore(tmp_path):
    async def scenario(site):
        def convert_and_crash(runtime):
            def on_start(task):
                if task.spec.containers[0].image == "db:bad":
                    runtime.files_at(task.id, "/rows")["shop"] = b"converted"
                    asyncio.get_running_loop().call_later(0.1, runtime.kill, task.id, 1)

            runtime.on_start = on_start

        text = FILE.partition("  migrate")[0].replace("db:1", "db:$TAG")
        for host in site.swarm.hosts.values():
            convert_and_crash(host.runtime)
        await site.deploy("old", text)
        point = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        await site.deploy("bad", text)
        await site.swarm.run_for(60)
        assert not list(site.running())
        findings = []
        with reported_to(findings.append):
            await site.begin(point_id=point.id, dry_run=True)
        assert not findings
        later = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        assert later.revision == 2, "the data is that of the failed version"

    simulate(scenario, tmp_path, old="")
