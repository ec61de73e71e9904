"""Service and stack commands send the right requests and wait for convergence."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarmpy.core.validation.stack import validate_service
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_ALWAYS, ENDPOINT_MODE_DNS
from swarmpy.pb.types_pb2 import (
    NODE_STATE_DOWN,
    RESTART_CONDITION_NONE,
    TASK_STATE_FAILED,
    UPDATE_ORDER_START_FIRST,
)
from tests.cli.conftest import Run, only_spec
from tests.client.fake_control import FakeControl
from tests.client.specs import web


def test_create_waits_and_reports_progress(run: Run, control: FakeControl) -> None:
    result = run("service", "create", "demo:1", "--name", "web", "--replicas", "3")
    assert result.exit_code == 0, result.output
    first, *_, last = result.stdout.splitlines()
    [service] = control.rows["services"].values()
    assert first == f"{service.id} web"
    assert last == "✔ web: 3 of 3 tasks running"


def test_create_warns_about_a_port_that_a_node_cannot_listen_on(
    run: Run, control: FakeControl
) -> None:
    beta = next(node for node in control.rows["nodes"].values() if "beta" in str(node))
    beta.status.closed_ports.add(port=8080, reason="address already in use")
    result = run("service", "create", "demo:1", "--name", "web", "--publish", "8080:80")
    assert result.exit_code == 0, result.output
    assert "port 8080/tcp is not open on beta: address already in use" in result.stderr


def test_create_builds_the_spec_from_flags(run: Run, control: FakeControl) -> None:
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
    spec = only_spec(control)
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
    run: Run, control: FakeControl, flags: list[str], hint: str
) -> None:
    result = run("service", "create", "demo", *flags)
    assert result.exit_code == 2
    assert hint in result.stderr
    assert not control.rows["services"]


@pytest.mark.parametrize(
    ("fate", "flags", "code", "message"),
    [
        ("pending: needs 64.0 cpus", [], 3, "demo.1: needs 64.0 cpus"),
        ("failing: exit code 1", [], 4, "demo.1 failed 3 times: exit code 1"),
        ("rolled back: it did not stay up", [], 4, "it did not stay up"),
        ("preparing", [], 5, "demo.1 is preparing: pulling the image"),
    ],
    ids=["cannot be placed", "unhealthy", "rolled back", "timeout"],
)
def test_a_service_that_does_not_converge_reports_the_reason_and_exit_code(
    run: Run, fate: str, flags: list[str], code: int, message: str
) -> None:
    result = run("service", "create", "demo", "-l", f"fake={fate}", "--timeout", "300ms", *flags)
    assert result.exit_code == code, result.output
    assert message in result.stderr
    assert "hint: " in result.stderr


def test_the_reason_is_printed_while_it_waits(run: Run) -> None:
    result = run("service", "create", "demo", "-l", "fake=preparing", "--timeout", "200ms")
    assert "demo: 0/1 running, demo.1 preparing: pulling the image" in result.stdout


def test_detach_does_not_wait(run: Run, control: FakeControl) -> None:
    assert run("service", "create", "demo", "-l", "fake=preparing", "-d").exit_code == 0
    assert "Watch" not in control.calls


def test_update_changes_what_is_given_and_nothing_else(run: Run, control: FakeControl) -> None:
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
    spec = only_spec(control)
    assert spec.task.containers[0].image == "demo:2"
    assert dict(spec.task.containers[0].environment) == {"A": "9"}
    assert [port.published for port in spec.endpoint.ports] == [81]


def test_an_update_without_a_change_is_a_usage_error(run: Run) -> None:
    run("service", "create", "demo", "-d")
    assert run("service", "update", "demo").exit_code == 2
    assert run("service", "update", "demo", "--force").exit_code == 0


def test_scale_rollback_and_rm(run: Run, control: FakeControl) -> None:
    run("service", "create", "demo:1", "--name", "web", "-d")
    assert "✔ web: 4 of 4 tasks running" in run("service", "scale", "web=4").stdout
    run("service", "update", "web", "--image", "demo:2")
    assert run("service", "rollback", "web").exit_code == 0
    assert only_spec(control).task.containers[0].image == "demo:1"
    assert run("service", "scale", "web=many").exit_code == 2
    assert run("service", "rm", "web").exit_code == 0
    assert not control.rows["services"]


def test_logs_are_merged_and_an_unresponsive_node_causes_a_warning(
    run: Run, control: FakeControl
) -> None:
    control.store_service(web(replicas=2))
    result = run("service", "logs", "web", "-t")
    assert result.exit_code == 0
    assert result.stdout.splitlines() == [
        "web.1@beta | 1970-01-01T00:00:00.001Z hello 1",
        "web.2@alpha | 1970-01-01T00:00:00.002Z hello 2",
    ]
    assert result.stderr == "warning: beta does not answer: its lines are missing\n"
    assert run("service", "logs", "web", "--raw", "-n", "1").stdout == "hello 2\n"


def test_logs_accept_docker_flags(run: Run, control: FakeControl) -> None:
    service = control.store_service(web(replicas=1))
    [task] = control.tasks_of(service)
    docker_flags = ["--no-trunc", "--no-task-ids", "--details", "--tail", "all"]
    result = run("service", "logs", "web", *docker_flags, "--since", "2026-01-02T13:23:37Z")
    assert result.stdout == "web.1@beta | hello 1\n"
    result = run("service", "logs", "web", "--no-resolve")
    assert result.stdout == f"{task.id}@{task.node_id} | hello 1\n"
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
    run: Run, control: FakeControl
) -> None:
    reason = "needs 2.0 cpus; nearest is beta: make room there"
    control.store_service(web(replicas=3, fake=f"pending: {reason}"))
    lines = run("why", "web").stdout.splitlines()
    assert lines[0] == "web waits for a node"
    assert lines[2] == f"web.1 (and 2 similar): web.1 has no node: {reason}"
    assert lines.count("  ✘ alpha") == 1
    assert "      ✘ resources  needs 2.0 cpus, 0.5 of 4.0 are free" in lines


def test_events_are_listed(run: Run) -> None:
    assert "NodeReady" in run("events").stdout
    assert "NodeReady" in run("events", "alpha").stdout
    assert "NodeReady" not in run("events", "beta").stdout


def test_exec_forwards_output_and_exit_code(run: Run, control: FakeControl) -> None:
    control.store_service(web(replicas=1))
    result = run("task", "exec", "web.1", "ls", "-l")
    assert (result.stdout, result.exit_code) == ("ls -l\n", 0)
    assert run("task", "exec", "web.1", "false").exit_code == 3
    assert run("task", "exec", "web.1", "--", "ls").stdout == "ls\n"


def test_exec_allocates_no_tty_when_stdin_is_not_a_terminal(
    run: Run, control: FakeControl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An engine closes a TTY's output when its input ends, so the command would hang."""
    monkeypatch.setattr("swarmpy.cli.output.terminal.read_stdin", lambda: None)
    control.store_service(web(replicas=1))
    result = run("task", "exec", "-it", "web.1", "ls")
    assert (result.stdout, result.exit_code) == ("ls\n", 0)
    assert result.stderr == "warning: stdin is not a terminal, so no TTY is allocated\n"


def test_service_exec_prefers_a_ready_task(run: Run, control: FakeControl) -> None:
    first, second = control.tasks_of(control.store_service(web(replicas=2)))
    words = ("service", "exec", "--no-interactive", "web")
    first.status.unready = True
    result = run(*words, "ls", "-l")
    assert (result.stdout, result.stderr, result.exit_code) == ("ls -l\n", "", 0)
    second.status.unready = True
    assert "has no ready task; using web.1" in run(*words, "--", "ls").stderr
    first.status.state = second.status.state = TASK_STATE_FAILED
    result = run(*words, "ls")
    assert result.exit_code == 1
    assert "swarmpy service run web -- COMMAND" in result.stderr
    assert run(*words, "-t", "ls").exit_code == 2


def test_logs_that_cannot_be_read_are_an_error(run: Run, control: FakeControl) -> None:
    [task] = control.tasks_of(control.store_service(web(replicas=1)))
    control.rows["nodes"][task.node_id].status.state = NODE_STATE_DOWN
    for words in (("task", "logs", task.id), ("service", "logs", "web"), ("logs", "deploy/web")):
        result = run(*words)
        assert (result.exit_code, result.stdout) == (1, "")
        assert "no logs could be read" in result.stderr
    control.store_service(web("next", replicas=1, fake="pending: no suitable node"))
    result = run("task", "logs", "next.1")
    assert result.exit_code == 1
    assert "next.1 has no logs: no suitable node" in result.stderr


def test_scale_requires_service_equals_replicas(run: Run) -> None:
    for args in (["web", "3"], ["web=three"], ["web=-1"]):
        result = run("service", "scale", *args)
        assert result.exit_code == 2
        assert "expected SERVICE=REPLICAS, such as web=3" in result.stderr


def test_specs_built_from_flags_pass_validation(run: Run, control: FakeControl) -> None:
    run(
        "service", "create", "demo", "-p", "8080:80", "--mount", "data:/data", "--config", "motd",
        "--secret", "key", "--network", "back:api", "--constraint", "node.role==worker",
        "--placement-pref", "spread=node.labels.zone", "--health-cmd", "true",
        "--restart-condition", "on-failure",
        "--update-failure-action", "rollback", "--reserve-cpu", "0.5",
        "--limit-memory", "64m", "-d",
    )  # fmt: skip
    validate_service(only_spec(control))


def test_history_pause_resume_restart_and_rollback(run: Run, control: FakeControl) -> None:
    control.store_service(web())
    run("service", "update", "web", "--image", "demo:2", "--reason", "faster", "--detach")
    assert run("service", "history", "web", "-q").stdout == "1\n2\n"
    assert run("service", "pause", "web").stdout == "web\n"
    [service] = control.rows["services"].values()
    assert service.paused
    assert run("service", "resume", "web", "--detach").exit_code == 0
    assert not service.paused
    assert run("service", "restart", "web", "--detach").exit_code == 0
    assert service.spec.task.force_update == 1
    assert run("service", "rollback", "web", "--to", "1", "--detach").exit_code == 0


def test_parallelism_0_updates_all_at_once_and_other_values_restore_batches(
    run: Run, control: FakeControl
) -> None:
    flags = ("--update-parallelism", "0", "--update-order", "start-first", "--detach")
    assert run("service", "create", "demo:1", "--name", "web", *flags).exit_code == 0
    update = only_spec(control).update
    assert (update.max_surge.ratio, update.HasField("max_unavailable")) == (1.0, False)
    assert run("service", "update", "web", "--update-parallelism", "2", "--detach").exit_code == 0
    update = only_spec(control).update
    assert (update.parallelism, update.HasField("max_surge")) == (2, False)


def test_all_at_once_is_preserved_when_the_order_changes(run: Run, control: FakeControl) -> None:
    flags = ("--name", "web", "--update-parallelism", "0", "--detach")
    assert run("service", "create", "demo:1", *flags).exit_code == 0
    assert only_spec(control).update.max_unavailable.ratio == 1
    assert run("service", "update", "web", "--update-order", "start-first", "-d").exit_code == 0
    update = only_spec(control).update
    assert (update.max_surge.ratio, update.HasField("max_unavailable")) == (1, False)


def test_budgets_are_counts_or_percentages(run: Run, control: FakeControl) -> None:
    result = run(
        "service", "create", "demo:1", "--update-max-surge", "25%", "--update-max-unavailable", "0",
        "--update-progress-deadline", "5m", "--detach",
    )  # fmt: skip
    assert result.exit_code == 0, result.output
    update = only_spec(control).update
    assert (update.max_surge.ratio, update.max_unavailable.WhichOneof("budget")) == (0.25, "count")
    assert update.progress_deadline_s == 300
    wrong = run("service", "create", "demo:1", "--update-max-surge", "some")
    assert wrong.exit_code == 2
    assert "invalid task count 'some': expected a value such as 3 or 25%" in wrong.output
