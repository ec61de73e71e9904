"""`stack deploy --service`."""

import pytest

from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUCCEEDED

pytestmark = pytest.mark.slow

COMPOSE = """
name: shop
services:
  web: {image: "web:1", configs: [shared], volumes: ["./site.conf:/site.conf:ro"], depends_on: [db]}
  db:
    image: "db:1"
    configs: [own]
    volumes: ["./db.conf:/db.conf:ro"]
    deploy: {update_config: {failure_action: rollback}}
  worker: {image: "worker:1", configs: [shared]}
configs: {shared: {content: first}, own: {content: "own:1"}}
"""
WORKER = '  worker: {image: "worker:1", configs: [shared]}\n'


@pytest.fixture
def ok(run, swarm, tmp_path, monkeypatch):
    """Deploy the project, and return a function that edits its file and runs a command."""

    def ok(line, *replacements, exit_code=0):
        path = tmp_path / "compose.yaml"
        for old, new in replacements:
            path.write_text(path.read_text().replace(old, new))
        result = run(*line.split())
        assert result.exit_code == exit_code, result.output
        return result.output

    for host in swarm.simulation.hosts.values():
        host.runtime.has_other_paths = False  # so the project's files travel as secrets
    monkeypatch.chdir(tmp_path)
    for name, text in {"compose.yaml": COMPOSE, "site.conf": "a", "db.conf": "a"}.items():
        (tmp_path / name).write_text(text)
    ok("stack deploy")
    return ok


def images(services):
    return sorted(one.task.containers[0].image.partition("@")[0] for one in services)


def running(swarm):
    return images(row.spec for row in swarm.rows("services") if not row.removing)


def newest(swarm):
    return max(swarm.rows("stack_revisions"), key=lambda row: row.number)


def test_only_the_named_service_changes_and_a_rollback_undoes_only_that(ok, swarm, tmp_path):
    for name in ("site.conf", "db.conf"):
        (tmp_path / name).write_text("b")
    plan = ok("stack plan --service web", (WORKER, ""), (":1", ":2"), exit_code=2)
    assert "web:2" in plan
    assert "shop_db" not in plan
    assert "web:2" in ok("stack diff shop --service shop_web", exit_code=2)
    ok("stack deploy --service web")
    assert running(swarm) == images(newest(swarm).spec.services) == ["db:1", "web:2", "worker:1"]
    assert newest(swarm).outcome == REVISION_OUTCOME_SUCCEEDED
    assert (len(swarm.rows("configs")), len(swarm.rows("secrets"))) == (2, 3)
    ok("stack diff shop")
    ok("stack deploy --service web")
    assert newest(swarm).number == 2

    ok("stack rollback")
    assert running(swarm) == ["db:1", "web:1", "worker:1"]
    assert swarm.find("services", "shop_db").spec_version == 1
    ok("stack deploy")
    swarm.run_for(10)
    assert running(swarm) == ["db:2", "web:2"]


def test_the_revision_has_the_other_services_as_they_are(ok, swarm):
    crash = '"db:bad"\n    labels: {fake.exit_after_s: "0", fake.exit_code: "1"}'
    assert "rolled back" in ok("stack deploy", ('"db:1"', crash), exit_code=4)
    ok("service rm shop_worker")
    ok("service scale shop_db=2")
    ok("stack deploy --service web", ("web:1", "web:2"))
    assert running(swarm) == images(newest(swarm).spec.services) == ["db:1", "web:2"]
    assert swarm.find("services", "shop_db").spec.replicated.replicas == 2
    ok("stack deploy --service web", ("web:2", "web:3"))
    ok("stack rollback")
    assert running(swarm) == ["db:1", "web:2"]


def test_a_shared_config_is_announced_with_its_other_users(ok, swarm):
    plan = ok(
        "stack plan --service web", ("first", "second"), ("worker:1", "worker:2"), exit_code=2
    )
    assert "shop_shared also changes for shop_worker" in plan
    assert "tasks of shop_worker: 1 replaced" in plan
    ok("stack deploy --service web")
    assert running(swarm) == ["db:1", "web:1", "worker:1"]
    ok("stack diff shop")


def test_it_starts_only_the_named_service(ok, swarm):
    ok("stack stop web worker")
    ok("stack deploy --service web", ("web:1", "web:2"))
    assert [row.spec.name for row in swarm.rows("services") if row.stopped] == ["shop_worker"]
    assert newest(swarm).outcome == REVISION_OUTCOME_SUCCEEDED


def test_it_does_not_complete_the_removals_of_a_failed_deployment(ok, swarm):
    crash = '"web:bad", labels: {fake.exit_after_s: "0", fake.exit_code: "1"}'
    ok("stack deploy", (WORKER, ""), ('"web:1"', crash), exit_code=4)
    assert "shop_worker" in ok("stack deploy --service web", (crash, '"web:2"'), exit_code=6)
    assert "worker:1" in running(swarm)


def test_a_new_service_needs_its_dependencies_to_exist(ok, swarm):
    assert "it has: db, web, worker" in ok("stack deploy --service cache", exit_code=1)
    assert "other_db" in ok("stack deploy other --service web", exit_code=1)
    ok("stack deploy other --service web --service db")
    assert len(swarm.rows("services")) == 5


def with_mount(image, mount):
    return (WORKER, f'{WORKER}  {image}: {{image: {image}, volumes: ["{mount}"]}}\n')


VOLUMES = ("configs: {shared", "volumes: {data: {}}\nconfigs: {shared")


@pytest.mark.sample(1)
@pytest.mark.parametrize("source", ["data", "./data"])
def test_it_does_not_add_a_writer_that_the_file_does_not_declare(ok, swarm, source):
    mount = f"{source}:/data"
    ok("stack deploy", VOLUMES, with_mount("old", mount))
    ok("stack deploy --service second", with_mount("second", mount))
    output = ok("stack deploy --service new", ("  old:", "  new:"), exit_code=6)
    assert "while shop_old still does, although the file no longer has it" in output
    assert "deploy the whole file" in output
    unmounted = (WORKER, f"{WORKER}  old: {{image: old}}\n")
    assert "no longer gives it" in ok("stack plan --service new", unmounted, exit_code=1)
    assert "shop_new" not in {row.spec.name for row in swarm.rows("services")}


@pytest.mark.accepts("StartsEmpty")
def test_a_rename_warns_of_an_empty_anonymous_volume(ok, swarm):
    ok("stack deploy", with_mount("old", "/anon"))
    swarm.run_for(30)
    warning = "if shop_new replaces shop_old, /anon starts empty"
    assert warning in ok("stack plan --service new", ("  old:", "  new:"), exit_code=2)
    assert "warning" not in ok("stack plan --service web")
    assert warning in ok("stack deploy --service new")


def test_the_hint_of_a_plan_applies_only_that_plan(ok, swarm):
    plan = ok("stack deploy --service web --service db --dry-run", (":1", ":2"), exit_code=2)
    ok(plan.partition("the stack since, use ")[2].splitlines()[0])
    assert running(swarm) == ["db:2", "web:2", "worker:1"]


def test_it_starts_stopped_dependencies_unchanged(ok, swarm):
    ok("stack deploy", ("configs: [own]", "configs: [own]\n    depends_on: [worker]"))
    ok("stack stop")
    plan = ok("stack plan --service web", (":1", ":2"), exit_code=2)
    assert "tasks of shop_db: 1 started" in plan
    assert "tasks of shop_worker: 1 started" in plan
    ok("stack deploy --service web")
    assert running(swarm) == ["db:1", "web:2", "worker:1"]
    assert not any(row.stopped for row in swarm.rows("services"))


def test_an_earlier_failure_of_another_service_is_named_and_fails_the_revision(ok, swarm):
    job = '  migrate: {image: migrate, restart: "no", labels: {fake.exit_after_s: "1"}}\n'
    awaited = ("[db]", "{migrate: {condition: service_completed_successfully}}")
    ok("stack deploy", (WORKER, WORKER + job), awaited)
    ok("stack deploy --no-rollback", ('s: "1"', 's: "1", fake.exit_code: "1"'), exit_code=4)
    output = ok("stack deploy --service worker", ("worker:1", "worker:2"), exit_code=4)
    assert "shop_migrate failed in an earlier deployment" in output
    ok("stack deploy --service web", ("web:1", "web:2"), exit_code=4)
    assert "to revision 2" in ok("stack rollback")


def test_a_dependency_that_is_not_deployed_must_be_named_too(ok, swarm):
    edits = (WORKER, WORKER + '  cache: {image: "cache:1"}\n'), ("[db]", "[db, cache]")
    assert "add --service shop_cache" in ok("stack deploy --service web", *edits, exit_code=1)
    assert newest(swarm).number == 1
    ok("stack deploy --service web --service shop_cache")
    assert running(swarm) == ["cache:1", "db:1", "web:1", "worker:1"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("flags", ["", "--service migrate"])
def test_a_corrected_migration_releases_the_service_that_waited(ok, swarm, flags):
    labels = 'labels: {fake.exit_after_s: "1", fake.exit_code: "1"}'
    job = f'  migrate: {{image: migrate, restart: "no", {labels}}}\n'
    awaited = ("[db]", "{migrate: {condition: service_completed_successfully}}")
    edits = (WORKER, WORKER + job), awaited, ("web:1", "web:2")
    ok("stack deploy --no-rollback", *edits, exit_code=4)
    ok(f"stack deploy --detach {flags}", ('exit_code: "1"', 'exit_code: "0"'))
    for _ in range(60):
        assert newest(swarm).outcome != REVISION_OUTCOME_FAILED
        swarm.run_for(0.5)
    assert newest(swarm).outcome == REVISION_OUTCOME_SUCCEEDED


@pytest.mark.accepts("MigrationIncomplete")
def test_a_skipped_migration_is_announced_only_if_it_has_changed(ok):
    settings = (
        'volumes: ["./db.conf:/db.conf:ro"], configs: [own], labels: {fake.exit_after_s: "1"}'
    )
    job = f'  migrate: {{image: "migrate:1", restart: "no", {settings}}}\n'
    awaited = ("[db]", "{migrate: {condition: service_completed_successfully}}")
    ok("stack deploy", (WORKER, WORKER + job), awaited)
    command = "stack deploy --service migrate --service web shop"
    assert command not in ok("stack deploy --service web", ("web:1", "web:2"))
    assert command in ok("stack deploy --service web", ("own:1", "own:2"))
    assert command in ok("stack deploy --service web", ("own:2", "own:1"), ("ate:1", "ate:2"))
    assert "--service" not in ok("stack deploy --service worker")
    assert command not in ok(command)
