"""`stop` and `start`, and what other commands do with a stopped service."""

import pytest

from swarmpy import SyncClient
from swarmpy.core.model.task import is_live
from swarmpy.core.release.history import releases_in
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED
from tests.operator_sim.compose import WORKLOAD
from tests.simulation.test_deployment_report import report

pytestmark = pytest.mark.slow

COMPOSE = """
services:
  web:
    image: web:1
    labels: {fake.log: hello, fake.stop_s: "3"}
    deploy: {replicas: 2}
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: migrate
    restart: "no"
    labels: {fake.exit_after_s: "1"}
    depends_on: {db: {condition: service_healthy}}
  db:
    image: db:1
    labels: {fake.start_s: "4", fake.stop_s: "2"}
    healthcheck: {test: ["CMD", "true"], interval: 1s}
    volumes: [data:/data]
  agent: {image: agent, deploy: {mode: global}}
  seed: {image: seed, labels: {fake.exit_after_s: "1"}, deploy: {mode: replicated-job}}
  report: {image: report, labels: {fake.exit_after_s: "1"}, x-cron: "*/5 * * * *"}
volumes: {data: {}}
"""


@pytest.fixture
def ok(run, tmp_path, monkeypatch):
    """Deploy the project `shop`, and return a function that runs a command which must succeed."""

    def ok(line, exit_code=0):
        result = run(*line.split())
        assert result.exit_code == exit_code, result.output
        return result.output

    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text(f"name: shop{COMPOSE}")
    ok("stack deploy")
    return ok


def edit(path, old, new):
    (path / "compose.yaml").write_text((path / "compose.yaml").read_text().replace(old, new))


def live(swarm):
    tasks = (task for task in swarm.rows("tasks") if is_live(task))
    return {
        task.service_name.removeprefix("shop_") for task in tasks if "-" not in task.service_name
    }


def tasks(swarm, name):
    found = (task for task in swarm.rows("tasks") if task.service_name == f"shop_{name}")
    return sorted(found, key=lambda task: task.sequence)


def problems():
    with SyncClient.connect() as client:
        return list(client.health().problems)


def test_a_stop_and_a_start_follow_the_dependencies_and_repeat_nothing(ok, swarm):
    revisions = len(swarm.rows("revisions")), len(releases_in(swarm.rows("stack_revisions")))
    ok("stack stop")
    assert not live(swarm)
    last_web_ms = max(task.status.since_ms for task in tasks(swarm, "web"))
    assert tasks(swarm, "db")[0].status.since_ms >= last_web_ms + 1500
    runs = {row.id for row in swarm.rows("services") if row.cron_job_id}
    swarm.run_for(900)
    assert not problems()
    assert ok("stack logs web").count("hello") == 2
    assert "0/2 (stopped)" in ok("stack services")
    assert "stopped" in ok("stack ls")
    assert "stopped" in ok("cronjob ls")
    assert "service start shop_web" in ok("why web")
    assert "is stopped" in ok("service exec web true", 1)

    ok("stack start")
    assert live(swarm) == {"web", "db", "agent"}
    assert tasks(swarm, "web")[2].created_at_ms >= tasks(swarm, "db")[1].status.since_ms
    assert [len(tasks(swarm, name)) for name in ("migrate", "seed", "web")] == [1, 1, 4]
    assert (
        len(swarm.rows("revisions")),
        len(releases_in(swarm.rows("stack_revisions"))),
    ) == revisions
    assert not problems()
    started_ms = tasks(swarm, "db")[1].created_at_ms
    swarm.run_for(310)
    new = [row for row in swarm.rows("services") if row.cron_job_id and row.id not in runs]
    assert min(row.scheduled_at_ms for row in new) > started_ms - 1000


def test_a_stop_is_only_about_the_named_and_a_start_also_about_their_dependencies(ok, swarm):
    ok("service stop db")
    assert live(swarm) == {"web", "agent"}
    ok("stack stop shop web agent")
    ok("service start web")
    assert live(swarm) == {"web", "db"}
    assert "it has: agent, db" in ok("stack stop web cache", 1)
    assert live(swarm) == {"web", "db"}
    ok("service rm web", 1)


def test_a_start_waits_for_the_containers_that_are_still_stopping(ok, swarm):
    ok("service stop -d db")
    ok("service start db")
    old, new = tasks(swarm, "db")
    assert new.created_at_ms >= old.status.since_ms


@pytest.mark.sample(1)
@pytest.mark.parametrize("command", ["stack deploy", "stack restart"])
def test_these_start_a_stopped_stack(ok, swarm, command):
    ok("stack stop")
    plan = ok("stack plan", 2)
    assert "stopped" in plan
    assert "tasks of shop_web: 2 started" in plan
    assert "tasks of shop_migrate: 1" not in plan
    ok(command)
    assert live(swarm) == {"web", "db", "agent"}
    assert not swarm.only("cron_jobs").stopped
    assert len(releases_in(swarm.rows("stack_revisions"))) == (2 if "deploy" in command else 1)
    assert len(tasks(swarm, "migrate")) == 1
    ok("stack plan")


@pytest.mark.accepts("ConcurrentWriters")
@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "command",
    [
        "service scale shop_db=2",
        "service update --image db:3 shop_db",
        "service rollback shop_db",
        "stack rollback",
    ],
)
def test_these_change_a_stopped_service_without_starting_it(ok, swarm, tmp_path, command):
    edit(tmp_path, "db:1", "db:2")
    ok("stack deploy")
    ok("stack stop")
    assert "stopped until" in ok(command)
    swarm.run_for(700)
    assert (live(swarm), problems()) == (set(), [])
    ok("stack start")
    swarm.run_for(10)
    db = swarm.find("services", "shop_db")
    assert {task.spec_version for task in tasks(swarm, "db") if is_live(task)} == {db.spec_version}
    assert {row.outcome for row in releases_in(swarm.rows("stack_revisions"))} == {
        REVISION_OUTCOME_SUCCEEDED
    }


def test_stopping_an_update_that_a_user_has_paused_is_a_risk(ok, tmp_path):
    edit(tmp_path, ":1", ":2")
    ok("stack deploy -d")
    ok("service pause shop_db")
    assert "has not finished" in ok("stack stop")


def test_a_deployment_that_a_stop_interrupts_is_judged_after_the_start(ok, swarm, tmp_path):
    edit(tmp_path, ":1", ":2")
    ok("stack deploy -d")
    assert "has not finished" not in ok("stack stop")
    swarm.run_for(700)
    assert "in progress" in ok("stack history").replace("_", " ").replace("-", " ")
    ok("stack start")
    swarm.run_for(10)
    assert "failed" not in ok("stack history") + ok("service history shop_db")
    assert {row.outcome for row in releases_in(swarm.rows("stack_revisions"))} == {
        REVISION_OUTCOME_SUCCEEDED
    }


def test_a_new_version_does_not_wait_for_a_stopped_dependency(ok):
    ok("service stop db")
    assert "shop_db is stopped" in ok("service restart shop_migrate", 4)


def test_a_kubernetes_client_neither_starts_nor_awaits_a_stopped_service(ok, swarm, tmp_path):
    ok("stack stop web")
    assert "stays stopped" in ok("scale -n shop deployment/web --replicas 3")
    assert "stays stopped" in ok("set image -n shop deployment/web web=web:2")
    (tmp_path / "web.yaml").write_text(WORKLOAD.replace("cache", "web"))
    assert "stopped" in ok("apply -n shop -f web.yaml", 1)
    assert "ProgressDeadlineExceeded" in ok("get -n shop deployment/web -o json")
    ok("create deployment api --image api -n shop")
    assert "a Kubernetes object defines it" in ok("stack stop")
    assert live(swarm) == {"api"}


CRASH = "--container-label-add fake.exit_after_s=0 --container-label-add fake.exit_code=1"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("commands", "revision"),
    [
        ({"stack stop web": 0, f"service update {CRASH} shop_web": 0, "stack start": 4}, 2),
        ({f"service update {CRASH} shop_web": 4}, 2),
        ({f"service update --update-failure-action rollback {CRASH} shop_web": 4}, 1),
        ({"service rm shop_agent": 0}, 2),
        ({"service restart shop_web": 0, "service scale shop_db=0": 0}, 1),
        ({"service rollback shop_db": 0}, 1),
    ],
)
def test_a_rollback_first_undoes_manual_updates(ok, swarm, tmp_path, commands, revision):
    edit(tmp_path, "db:1", "db:2")
    ok("stack deploy")
    for command, exit_code in commands.items():
        ok(command, exit_code)
    swarm.run_for(10)
    assert f"to revision {revision}" in ok("stack rollback")
    assert f"db:{revision}" in swarm.find("services", "shop_db").spec.task.containers[0].image


def test_a_service_that_a_failed_deployment_only_starts_has_no_new_version(ok, tmp_path):
    ok("stack stop")
    edit(tmp_path, "fake.log: hello", 'fake.exit_after_s: "0", fake.exit_code: "1"')
    edit(tmp_path, "image: agent", "image: agent2")
    output = ok("stack deploy --no-rollback", 4)
    assert report(output)[0].keys() == {"agent", "web"}
    assert "the update of shop_web is paused" in output


@pytest.mark.parametrize("verb", ["stop", "restart"])
def test_a_service_with_the_name_of_its_project_needs_one_of_two_forms(
    run, swarm, tmp_path, monkeypatch, verb
):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text(
        "name: shop\nservices: {shop: {image: shop}, db: {image: db}}"
    )
    assert run("stack", "deploy").exit_code == 0
    before = {task.id for task in swarm.rows("tasks")}
    refused = run("stack", verb, "shop")
    assert refused.exit_code == 2
    assert f"for the service: swarmpy stack {verb} shop shop;" in refused.stderr
    assert refused.stderr.endswith(f"for the whole stack: swarmpy stack {verb}\n")
    assert {task.id for task in swarm.rows("tasks") if is_live(task)} == before

    assert run("stack", verb, "shop", "shop").exit_code == 0
    untouched = [task for task in swarm.rows("tasks") if task.id in before and is_live(task)]
    assert [task.service_name for task in untouched] == ["shop_db"]
    monkeypatch.chdir("/")
    assert run("stack", verb, "shop").exit_code == 0


def test_a_service_with_the_name_of_another_stack_does_not_stop_that_stack(ok, run, swarm):
    run("stack", "deploy", "-c", "-", "db", stdin="services: {main: {image: db}}")
    assert "for the service: swarmpy stack stop shop db;" in ok("stack stop db", exit_code=2)
    assert {"db", "db_main"} <= live(swarm)
