"""Service and stack commands send the right requests and wait for convergence."""

import re
from pathlib import Path

import pytest

from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS, ENDPOINT_MODE_DNS
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    RESTART_CONDITION_NONE,
    TASK_STATE_FAILED,
    UPDATE_ORDER_START_FIRST,
)
from tests.cli.conftest import Run, create_objects, only_spec
from tests.client.served import Endpoint, ServedSwarm
from tests.client.specs import web


def test_create_waits_and_reports_progress(run: Run, swarm: ServedSwarm) -> None:
    result = run("service", "create", "demo:1", "--name", "web", "--replicas", "3")
    assert result.exit_code == 0, result.output
    first, *_, last = result.stdout.splitlines()
    service = swarm.only("services")
    assert first == f"{service.id} web"
    assert last == "✔ web: 3 of 3 tasks running"


def test_create_warns_about_a_port_that_a_node_cannot_listen_on(
    run: Run, swarm: ServedSwarm
) -> None:
    with swarm.edit("nodes", "w1") as node:
        node.status.closed_ports.add(port=8080, reason="address already in use")
    result = run("service", "create", "demo:1", "--name", "web", "--publish", "8080:80")
    assert result.exit_code == 0, result.output
    assert "port 8080/tcp is not open on w1: address already in use" in result.stderr


def test_create_builds_the_spec_from_flags(run: Run, swarm: ServedSwarm) -> None:
    create_objects(run, network="back", config="motd", secret="key")
    result = run(
        "service", "create", "registry:5000/team/web:2", "-e", "A=1", "-e", "B=x=y",
        "-l", "tier=front",
        "-p", "8080:80", "-p", "53:53/udp", "--mount", "data:/data", "--network", "back:api",
        "--endpoint-mode", "dnsrr",
        "--config", "motd:/etc/motd", "--secret", "key", "--constraint", "node.labels.disk==ssd",
        "--reserve-cpu", "0.5", "--generic-resource", "gpu=1",
        "--limit-memory", "64m", "--health-cmd", "true",
        "--health-interval", "2s", "--restart-condition", "none", "--update-order", "start-first",
        "--readiness-probe", "period=2s,http:80/ready", "--pre-stop", "exec:drain",
        "--container-restart", "always",
        "--stop-grace-period", "1m", "--detach", "--", "serve", "--port", "80",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    spec = only_spec(swarm)
    container = spec.task.containers[0]
    assert spec.name == "web"
    assert dict(container.environment) == {"A": "1", "B": "x=y"}
    assert dict(spec.labels) == {"tier": "front"}
    assert [(port.published, port.target) for port in spec.endpoint.ports] == [(8080, 80), (53, 53)]
    assert spec.endpoint.mode == ENDPOINT_MODE_DNS
    assert list(container.args) == ["serve", "--port", "80"]
    assert container.mounts[0].source == "data"
    assert list(spec.task.networks[0].aliases) == ["api"]
    assert container.configs[0].target == "/etc/motd"
    assert container.secrets[0].target == "/run/secrets/key"
    assert list(spec.task.placement.constraints) == ["node.labels.disk==ssd"]
    assert spec.task.reservations.nano_cpus == 500_000_000
    assert dict(spec.task.reservations.generic) == {"gpu": 1}
    assert spec.task.limits.memory_bytes == 64 << 20
    assert list(container.health_check.test) == ["CMD-SHELL", "true"]
    assert container.health_check.interval_s == 2
    assert spec.task.restart.condition == RESTART_CONDITION_NONE
    assert spec.update.order == UPDATE_ORDER_START_FIRST
    assert container.stop_grace_s == 60
    assert container.readiness_probe.http_get.path == "/ready"
    assert list(container.pre_stop.exec.command) == ["drain"]
    assert spec.task.container_restart == CONTAINER_RESTART_ALWAYS


@pytest.mark.parametrize(
    ("flags", "hint"),
    [
        (["-p", "http"], "8080:80"),
        (["-e", "=value"], "KEY=VALUE"),
        (["--generic-resource", "gpu=many"], "KIND=NUMBER"),
        (["--mode", "often"], "replicated, global"),
        (["--restart-condition", "sometimes"], "on-failure"),
        (["--endpoint-mode", "both"], "vip, dnsrr"),
        (["--mode", "global", "--replicas", "2"], "replicated services"),
        (["--timeout", "soon"], "1h30m"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
def test_an_invalid_flag_changes_nothing(
    run: Run, swarm: ServedSwarm, flags: list[str], hint: str
) -> None:
    result = run("service", "create", "demo", *flags)
    assert result.exit_code == 2
    assert hint in result.stderr
    assert not swarm.rows("services")


SLOW_PULL = "--container-label fake.prepare_s=3600"
CRASH = "--container-label fake.exit_after_s=0.1 --container-label fake.exit_code=1"


@pytest.mark.parametrize(
    ("flags", "code", "message"),
    [
        ("--reserve-cpu 64 --timeout 300ms", 3, "needs 64.0 cpus"),
        (CRASH, 4, "demo.1 failed 3 times: terminated with exit code 1"),
        (f"{SLOW_PULL} --timeout 300ms", 5, "demo.1 is preparing"),
    ],
    ids=["cannot be placed", "unhealthy", "timeout"],
)
def test_a_service_that_does_not_converge_reports_the_reason_and_exit_code(
    run: Run, flags: str, code: int, message: str
) -> None:
    result = run("service", "create", *flags.split(), "demo")
    assert result.exit_code == code, result.output
    assert message in result.stderr
    assert "hint: " in result.stderr


def test_an_update_that_is_rolled_back_reports_the_reason_and_exit_code(run: Run) -> None:
    run("service", "create", "--update-failure-action", "rollback", "-d", "demo")
    result = run("service", "update", "--env-add", "fake.refuse=no such device", "demo")
    assert result.exit_code == 4, result.output
    assert "was rolled back" in result.stderr
    assert "no such device" in result.stderr
    assert "hint: " in result.stderr


def test_the_reason_is_printed_while_it_waits(run: Run, swarm: ServedSwarm) -> None:
    result = run("service", "create", "demo", "--reserve-cpu", "64", "--timeout", "300ms")
    reason = swarm.only("tasks").pending_reason
    assert f"demo: 0/1 running, demo.1 pending: {reason}" in result.stdout


def test_detach_does_not_wait(run: Run, endpoint: Endpoint) -> None:
    assert run("service", "create", "demo", *SLOW_PULL.split(), "-d").exit_code == 0
    assert "Watch" not in endpoint.calls


def test_update_changes_what_is_given_and_nothing_else(run: Run, swarm: ServedSwarm) -> None:
    run(
        "service",
        "create",
        "demo:1",
        "--name",
        "web",
        "-e",
        "A=1",
        "-e",
        "B=2",
        "-p",
        "80:80",
        "-d",
    )
    result = run("service", "update", "web", "--image", "demo:2", "-e", "A=9", "--env-rm", "B",
               "-p", "81:80")  # fmt: skip
    assert result.exit_code == 0, result.output
    spec = only_spec(swarm)
    assert spec.task.containers[0].image == "demo:2"
    assert dict(spec.task.containers[0].environment) == {"A": "9"}
    assert [port.published for port in spec.endpoint.ports] == [81]


def test_an_update_without_a_change_is_a_usage_error(run: Run) -> None:
    run("service", "create", "demo", "-d")
    assert run("service", "update", "demo").exit_code == 2
    assert run("service", "update", "demo", "--force").exit_code == 0


def test_scale_rollback_and_rm(run: Run, swarm: ServedSwarm) -> None:
    run("service", "create", "demo:1", "--name", "web", "-d")
    assert "✔ web: 4 of 4 tasks running" in run("service", "scale", "web=4").stdout
    run("service", "update", "web", "--image", "demo:2")
    assert run("service", "rollback", "web").exit_code == 0
    assert only_spec(swarm).task.containers[0].image == "demo:1"
    assert run("service", "scale", "web=many").exit_code == 2
    assert run("service", "rm", "web").exit_code == 0
    assert not swarm.rows("services")


def test_logs_are_merged_and_an_unresponsive_node_causes_a_warning(
    run: Run, swarm: ServedSwarm
) -> None:
    spec = web(replicas=2, log="one\ntwo")
    # A replacement for the task of the crashed node would add its own lines.
    spec.task.placement.max_replicas_per_node = 1
    swarm.create_service(spec)
    names = {task.node_id: f"web.{task.slot}@{task.node_id}" for task in swarm.rows("tasks")}
    result = run("service", "logs", "web", "-t")
    assert (result.exit_code, result.stderr) == (0, "")
    lines = re.findall(r"^(\S+) \| (\S+T\S+Z) (\w+)$", result.stdout, re.MULTILINE)
    assert sorted(lines, key=lambda line: line[1]) == lines
    assert sorted((name, text) for name, _, text in lines) == [
        (name, text) for name in sorted(names.values()) for text in ("one", "two")
    ]
    swarm.call(swarm.simulation.crash, "w1")
    result = run("service", "logs", "web", "--raw", "-n", "1")
    assert (result.exit_code, result.stdout) == (0, "two\n")
    assert re.fullmatch(r"warning: .*w1.*\n", result.stderr)


def test_logs_accept_docker_flags(run: Run, swarm: ServedSwarm) -> None:
    swarm.create_service(web(replicas=1, log="hello"))
    task = swarm.only("tasks")
    docker_flags = ["--no-trunc", "--no-task-ids", "--details", "--tail", "all"]
    result = run("service", "logs", "web", *docker_flags, "--since", "2025-01-02T13:23:37Z")
    assert result.stdout == f"web.1@{task.node_id} | hello\n"
    result = run("service", "logs", "web", "--no-resolve")
    assert result.stdout == f"{task.id}@{task.node_id} | hello\n"
    assert run("service", "logs", "web", "--tail", "few").exit_code == 2
    assert run("service", "logs", "web", "--since", "yester-day").exit_code == 2


def test_deploy_reports_changes_and_waits(run: Run, tmp_path: Path) -> None:
    manifest = tmp_path / "shop.yaml"
    manifest.write_text("services:\n  web:\n    image: demo\n    deploy: {replicas: 2}\n")
    result = run("stack", "deploy", "-c", str(manifest), "shop")
    assert result.exit_code == 0, result.output
    assert "created   service shop_web" in result.stdout.splitlines()
    assert result.stdout.splitlines()[-1] == "✔ shop_web: 2 of 2 tasks running"
    assert run("stack", "rm", "shop").exit_code == 0


def test_an_invalid_manifest_reports_every_error_with_its_position(
    run: Run, tmp_path: Path
) -> None:
    manifest = tmp_path / "shop.yaml"
    manifest.write_text("services:\n  web:\n    image: demo\n    prots: []\n    imagine: x\n")
    result = run("stack", "deploy", "-c", str(manifest), "shop")
    assert result.exit_code == 2
    errors = [line for line in result.stderr.splitlines() if line.startswith("error: ")]
    assert len(errors) == 2
    assert all(f"{manifest}:" in error for error in errors)


def test_why_shows_every_filter_on_every_node_once_for_similar_tasks(
    run: Run, swarm: ServedSwarm
) -> None:
    swarm.create_service(web(replicas=3, cpus=64))
    lines = run("why", "web").stdout.splitlines()
    [reason] = {task.pending_reason for task in swarm.rows("tasks")}
    assert lines[0] == f"web has 0 of 3 tasks up; web.1 is pending: {reason}"
    assert lines[2] == f"web.1 (and 2 similar): is pending: {reason}"
    assert (lines.count("  ✘ m1"), lines.count("  ✘ w1")) == (1, 1)
    assert "      ✔ ready      is ready and active" in lines
    assert "      ✘ resources  needs 64.0 cpus; 4.0 of 4.0 are free" in lines


def test_events_are_listed(run: Run, swarm: ServedSwarm) -> None:
    swarm.call(swarm.simulation.crash, "w1")
    swarm.run_for(60)
    assert "NodeDown" in run("events").stdout
    assert "NodeDown" in run("events", "w1").stdout
    assert "NodeDown" not in run("events", "m1").stdout


def test_exec_forwards_output_and_exit_code(run: Run, swarm: ServedSwarm) -> None:
    swarm.create_service(web(replicas=1))
    result = run("task", "exec", "web.1", "echo", "-l")
    assert (result.stdout, result.exit_code) == ("-l\n", 0)
    assert run("task", "exec", "web.1", "sh", "-c", "exit 3").exit_code == 3
    assert run("task", "exec", "web.1", "--", "echo", "a").stdout == "a\n"


def test_exec_refuses_a_variable_that_is_not_text(run: Run) -> None:
    result = run("task", "exec", "-e", "A=\udcff", "web.1", "env")
    assert (result.exit_code, "'A' is not valid UTF-8" in result.stderr) == (2, True)


def test_exec_allocates_no_tty_when_stdin_is_not_a_terminal(
    run: Run, swarm: ServedSwarm, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An engine closes a TTY's output when its input ends, so the command would hang."""
    monkeypatch.setattr("swarmpy.cli.output.terminal.read_stdin", lambda: None)
    swarm.create_service(web(replicas=1))
    result = run("task", "exec", "-it", "web.1", "echo", "a")
    assert (result.stdout, result.exit_code) == ("a\n", 0)
    assert result.stderr == "warning: stdin is not a terminal, so no TTY is allocated\n"


def test_service_exec_prefers_a_ready_task(run: Run, swarm: ServedSwarm) -> None:
    def report(slot: int, **status: object) -> None:
        [task_id] = [task.id for task in swarm.rows("tasks") if task.slot == slot]
        with swarm.edit("tasks", task_id) as task:
            task.status.MergeFrom(TaskStatus(**status))

    swarm.create_service(web(replicas=2))
    swarm.freeze()
    words = ("service", "exec", "--no-interactive", "web")
    report(1, unready=True)
    result = run(*words, "echo", "-l")
    assert (result.stdout, result.stderr, result.exit_code) == ("-l\n", "", 0)
    report(2, unready=True)
    assert "has no ready task; using web.1" in run(*words, "--", "echo").stderr
    for slot in (1, 2):
        report(slot, state=TASK_STATE_FAILED)
    result = run(*words, "echo")
    assert result.exit_code == 1
    assert "swarmpy service run web -- COMMAND" in result.stderr
    assert run(*words, "-t", "echo").exit_code == 2


def test_logs_that_cannot_be_read_are_an_error(run: Run, swarm: ServedSwarm) -> None:
    spec = web(replicas=1)
    spec.task.placement.constraints.append("node.id==w1")
    swarm.create_service(spec)
    task = swarm.only("tasks")
    swarm.freeze()
    swarm.call(swarm.simulation.stop, "w1")
    with swarm.edit("nodes", "w1") as node:
        node.status.state = NODE_STATE_DOWN
    for words in (("task", "logs", task.id), ("service", "logs", "web"), ("logs", "deploy/web")):
        result = run(*words)
        assert (result.exit_code, result.stdout) == (1, "")
        assert "no logs could be read" in result.stderr


def test_a_pending_task_has_no_logs_and_says_why(run: Run, swarm: ServedSwarm) -> None:
    swarm.create_service(web("next", replicas=1, cpus=64))
    result = run("task", "logs", "next.1")
    assert result.exit_code == 1
    assert f"next.1 has no logs: {swarm.only('tasks').pending_reason}" in result.stderr


def test_scale_requires_service_equals_replicas(run: Run) -> None:
    for args in (["web", "3"], ["web=three"], ["web=-1"]):
        result = run("service", "scale", *args)
        assert result.exit_code == 2
        assert "expected SERVICE=REPLICAS, such as web=3" in result.stderr


def test_specs_built_from_flags_pass_validation(run: Run) -> None:
    create_objects(run, network="back", config="motd", secret="key")
    result = run(
        "service", "create", "demo", "-p", "8080:80", "--mount", "data:/data", "--config", "motd",
        "--secret", "key", "--network", "back:api", "--constraint", "node.role==worker",
        "--placement-pref", "spread=node.labels.zone", "--health-cmd", "true",
        "--restart-condition", "on-failure",
        "--update-failure-action", "rollback", "--reserve-cpu", "0.5",
        "--limit-memory", "64m", "-d",
    )  # fmt: skip
    assert result.exit_code == 0, result.output


def test_history_pause_resume_restart_and_rollback(run: Run, swarm: ServedSwarm) -> None:
    swarm.create_service(web())
    run("service", "update", "web", "--image", "demo:2", "--reason", "faster", "--detach")
    assert run("service", "history", "web", "-q").stdout == "1\n2\n"
    assert run("service", "pause", "web").stdout == "web\n"
    assert swarm.only("services").paused
    assert run("service", "resume", "web", "--detach").exit_code == 0
    assert not swarm.only("services").paused
    assert run("service", "restart", "web", "--detach").exit_code == 0
    assert only_spec(swarm).task.force_update == 1
    assert run("service", "rollback", "web", "--to", "1", "--detach").exit_code == 0


def test_parallelism_0_updates_all_at_once_and_other_values_restore_batches(
    run: Run, swarm: ServedSwarm
) -> None:
    flags = ("--update-parallelism", "0", "--update-order", "start-first", "--detach")
    assert run("service", "create", "demo:1", "--name", "web", *flags).exit_code == 0
    update = only_spec(swarm).update
    assert (update.max_surge.ratio, update.HasField("max_unavailable")) == (1.0, False)
    assert run("service", "update", "web", "--update-parallelism", "2", "--detach").exit_code == 0
    update = only_spec(swarm).update
    assert (update.parallelism, update.HasField("max_surge")) == (2, False)


def test_all_at_once_is_preserved_when_the_order_changes(run: Run, swarm: ServedSwarm) -> None:
    flags = ("--name", "web", "--update-parallelism", "0", "--detach")
    assert run("service", "create", "demo:1", *flags).exit_code == 0
    assert only_spec(swarm).update.max_unavailable.ratio == 1
    assert run("service", "update", "web", "--update-order", "start-first", "-d").exit_code == 0
    update = only_spec(swarm).update
    assert (update.max_surge.ratio, update.HasField("max_unavailable")) == (1, False)


def test_budgets_are_counts_or_percentages(run: Run, swarm: ServedSwarm) -> None:
    result = run(
        "service", "create", "demo:1", "--update-max-surge", "25%", "--update-max-unavailable", "0",
        "--update-progress-deadline", "5m", "--detach",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    update = only_spec(swarm).update
    assert (update.max_surge.ratio, update.max_unavailable.WhichOneof("budget")) == (0.25, "count")
    assert update.progress_deadline_s == 300
    wrong = run("service", "create", "demo:1", "--update-max-surge", "some")
    assert wrong.exit_code == 2
    assert "invalid task count 'some': expected a value such as 3 or 25%" in wrong.output


@pytest.mark.parametrize("kind", ["service", "task"])
def test_the_logs_of_an_unknown_name_point_to_the_retained_logs(run: Run, kind: str) -> None:
    result = run(kind, "logs", "shop_tick-29985660")
    assert result.exit_code == 1
    assert "swarmpy stack logs --since" in result.stderr
