"""The commands that a Compose user types in a project's directory."""

import pytest

from swarmpy.cli.output.log_order import in_order
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions

COMPOSE = """
services:
  web: {image: 'web:${TAG:-1}', labels: {fake.log: "a\\nb\\nc"}, deploy: {replicas: 2}}
  db: {image: db, labels: {fake.log: d}}
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    directory = tmp_path / "My Shop"
    directory.mkdir()
    (directory / "compose.yaml").write_text(COMPOSE)
    monkeypatch.chdir(directory)
    monkeypatch.delenv("COMPOSE_PROJECT_NAME", raising=False)
    return directory


def texts(result):
    assert result.exit_code == 0, result.output
    return sorted(line.partition(" | ")[2] for line in result.stdout.splitlines())


def test_the_name_comes_from_the_variable_the_file_or_the_directory(run, swarm, project):
    assert "stack: myshop" in run("stack", "deploy", "-d").stderr
    assert swarm.only("stacks").name == "myshop"
    for command in ("ps", "services", "history", "export"):
        result = run("stack", command)
        assert (result.exit_code, "stack: myshop" in result.stderr) == (0, True)
    assert run("stack", "rm").exit_code == 2
    (project / "compose.yaml").write_text(f"name: named\n{COMPOSE}")
    assert "stack: named" in run("stack", "ps").stderr
    (project / ".env").write_text("COMPOSE_PROJECT_NAME=variable")
    assert "stack: variable" in run("stack", "ps").stderr
    (project / "compose.yaml").unlink()
    assert "this directory has no Compose file" in run("stack", "ps").stderr


def test_a_name_from_the_directory_removes_no_service_of_another_project(
    run, swarm, project, monkeypatch
):
    run("stack", "deploy", "-d")
    other = project / "elsewhere" / project.name
    other.mkdir(parents=True)
    for directory, code in ((other, 6), (project, 0)):
        assert len(swarm.rows("services")) == 2
        (directory / "compose.yaml").write_text("services: {blog: {image: blog}}")
        monkeypatch.chdir(directory)
        assert run("stack", "deploy", "-d").exit_code == code


@pytest.mark.parametrize("command", ["config", "plan", "diff", "deploy"])
def test_an_env_file_replaces_dot_env(run, swarm, project, command):
    run("stack", "deploy", "-d")
    (project / ".env").write_text("TAG=2")
    (project / "live.env").write_text("TAG=3")
    output = run("stack", command, "--env-file", "live.env").output
    stored = swarm.find("services", "myshop_web").spec.task.containers[0].image
    assert "web:3" in (stored if command == "deploy" else output)
    assert "none.env" in run("stack", command, "--env-file", "none.env").stderr


@pytest.mark.usefixtures("project")
def test_logs_and_restart_take_a_stack_and_services(run, swarm):
    run("stack", "deploy")
    assert texts(run("stack", "logs")) == list("aabbccd")
    for words in (["db"], ["myshop", "db"], ["myshop_db", "db"]):
        assert texts(run("stack", "logs", *words)) == ["d"]
    assert "it has: db, web" in run("stack", "logs", "cache").stderr
    assert texts(run("stack", "logs", "-f", "--until", "2020-01-01T00:00Z")) == []

    assert run("stack", "restart", "web").exit_code == 0
    assert len(swarm.rows("tasks")) == 5
    assert texts(run("stack", "logs", "--tail", "1")) == list("ccd")
    assert "expected a number of lines or all" in run("stack", "logs", "--tail", "x").stderr
    assert texts(run("service", "logs", "myshop_web", "--tail", "2")) == list("bbcc")


@pytest.mark.parametrize("follow", [False, True])
def test_streams_are_merged_by_time_and_the_tail_counts_for_each_replica(follow):
    def stream(task_id, *times_ms):
        return [LogsResponse(lines=[LogLine(task_id=task_id, at_ms=at)]) for at in times_ms]

    streams = [stream("a-new", 7), stream("b", 2, 5, 8), stream("a-old", 1, 3, 6)]
    batches = in_order(streams, LogOptions(tail=2, follow=follow), 0, lambda x: x.task_id[0])
    assert [line.at_ms for batch in batches for line in batch] == [5, 6, 7, 8]


def test_events_can_begin_at_a_time(run):
    run("service", "create", "demo:1", "--name", "web", "--reserve-cpu", "64", "-d")
    assert "web" in run("events", "--since", "2020-01-01T00:00Z").stdout
    assert "web" not in run("events", "--since", "2100-01-01T00:00Z").stdout


def test_a_manual_run_respects_forbid(run, swarm):
    run("cronjob", "create", "@yearly", "bill:1", "--concurrency", "forbid")
    assert run("cronjob", "run", "-d", "bill").exit_code == 0
    refused = run("cronjob", "run", "-d", "bill")
    assert refused.exit_code == 6
    assert swarm.only("services").spec.name in refused.stderr
    assert "both run at once" in run("cronjob", "run", "-d", "--force", "bill").stderr
    assert len(swarm.rows("services")) == 2


def test_the_first_crash_of_a_loop_and_the_run_before_it_are_kept(run, swarm):
    run("service", "create", "demo:1", "--name", "web")
    before = swarm.only("tasks").id
    run("service", "restart", "web")
    swarm.run_for(120)
    crashed = []
    for _ in range(17):
        while not (found := [x for x in swarm.simulation.hosts.values() if x.runtime.running()]):
            swarm.run_for(20)
        [task_id] = found[0].runtime.running()
        swarm.call(found[0].runtime.kill, task_id, 1)
        crashed.append(task_id)
        swarm.run_for(1)
    swarm.run_for(30)
    kept = {task.id for task in swarm.rows("tasks")}
    assert before in kept
    assert [task_id in kept for task_id in crashed[:3]] == [True, False, False]


@pytest.mark.usefixtures("project")
def test_logs_are_searched_and_tail_counts_the_matches(run):
    run("stack", "deploy")
    assert texts(run("stack", "logs", "--grep", "a")) == list("aa")
    assert texts(run("service", "logs", "web", "--grep", "b", "-n", "1")) == list("bb")
    since = ("--since", "2020-01-01T00:00Z")
    assert texts(run("stack", "logs", *since)) == list("aabbccd")
    result = run("stack", "logs", "db", *since)
    assert (texts(result), result.stdout.startswith("myshop_db.1@")) == (["d"], True)
    assert texts(run("stack", "logs", *since, "--grep", "nothing")) == []
    result = run("stack", "logs", "--grep", "a\nb")
    assert (result.exit_code, "invalid search text" in result.stderr) == (2, True)


@pytest.mark.usefixtures("project")
def test_log_retention_can_be_changed_and_turned_off(run, swarm):
    run("stack", "deploy")
    assert run("cluster", "update", "--log-retention", "30d").exit_code == 0
    assert swarm.cluster.spec.log_retention_s == 30 * 86400
    assert run("cluster", "update", "--log-retention", "soon").exit_code == 2
    assert run("cluster", "update", "--log-retention", "0").exit_code == 0
    assert "retention is off" in run("stack", "logs", "--since", "1h").stderr
