"""A restore returns what ran at its point, and is no more open than the stack is today."""

import asyncio

import pytest

from swarmpy.core.container.images import digests_for
from swarmpy.core.release.history import as_shown, rollback_target
from swarmpy.errors import StateConflict
from swarmpy.manager.controllers import stack_records
from swarmpy.manager.deploy.history.stored import releases_of, revisions_of
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
)
from swarmpy.pb.objects_pb2 import REVISION_KIND_RESTORE, REVISION_OUTCOME_SUCCEEDED
from swarmpy.pb.restore_points_pb2 import BackupStackRequest
from swarmpy.rpc.call_warnings import reported_to
from tests.simulation.stack_restore.site import NEW, SETTING, simulate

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


@pytest.mark.parametrize(("release", "kept"), [("0.8", [3]), ("0.7", [1, 2]), ("0.6", [1, 2])])
def test_a_point_keeps_the_revisions_that_it_needs(tmp_path, monkeypatch, release, kept):
    """Before 0.8, a rollback added no revision. A point of 0.6 records and pins only one."""
    if release != "0.8":
        monkeypatch.setattr(stack_records, "can_record", lambda *_: False)
    if release == "0.6":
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
        numbers = [row.number for row in revisions_of(site.view, site.stack.id)]
        assert set(kept) <= set(numbers[:-10])
        await site.restore(point_id=point.id)
        assert web(site) == ("old", "old", "old")

    simulate(scenario, tmp_path, old="")


def test_a_version_that_has_started_no_task_does_not_count(tmp_path):
    async def scenario(site):
        await fail_a_release(site, "")
        waiting = "placement: {constraints: [node.id == x]}, "
        waiting += "update_config: {failure_action: continue}"
        unplaceable = FILE.replace("restart: always\n", f"deploy: {{{waiting}}}\n")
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
        assert [(row.kind, row.reason[:17]) for row in revisions[2:]] == [
            (REVISION_KIND_RESTORE, "restored 1 with i"),
            (REVISION_KIND_RESTORE, "restored 1 with i"),
            (REVISION_KIND_RESTORE, "restored the data"),
        ]
        releases = releases_of(site.view, site.stack.id)
        assert {as_shown(row, releases).outcome for row in releases} == {REVISION_OUTCOME_SUCCEEDED}
        assert rollback_target(releases) is None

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


def test_a_restore_and_its_undo_return_the_secrets_and_scales_of_their_points(tmp_path):
    async def rotate(site, content):
        stack = {"name": "shop", "secrets": [{"name": "shop_key", "data": content}]}
        request = ApplyObjectsRequest(stacks=[stack], mode=APPLY_MODE_REPLACE)
        await site.call("ApplyObjects", request)
        await site.swarm.run_for(25)

    def running(site):
        tasks = [task for _, task in site.running()]
        [app] = (task for task in tasks if task.service_name == "shop_app")
        secret = site.view.secrets.get(app.spec.containers[0].secrets[0].id).spec.data
        return secret, sum(task.service_name == "shop_worker" for task in tasks)

    async def scenario(site):
        await rotate(site, b"rotated")
        await site.call("ScaleService", ScaleServiceRequest(service="shop_worker", replicas=2))
        point = await site.call("BackupStack", BackupStackRequest(stack="shop"))
        await rotate(site, b"again")
        await site.restore(point_id=point.id)
        assert running(site) == (b"rotated", 2)
        await site.restore()
        assert running(site) == (b"again", 2)
        assert revisions_of(site.view, site.stack.id)[-1].kind == REVISION_KIND_RESTORE

    simulate(scenario, tmp_path)


def test_a_restore_stops_if_the_stack_has_changed_since_its_plan(tmp_path):
    async def scenario(site):
        plan = await site.begin(dry_run=True)
        await site.call("ScaleService", ScaleServiceRequest(service="shop_worker", replicas=2))
        with pytest.raises(StateConflict, match="scaled shop_worker to 2"):
            await site.begin(base_revision=plan.base_revision)
        assert site.state() == NEW

    simulate(scenario, tmp_path)
