"""Flags are parsed as in Go, and commands copied from documents work."""

import json
import socket

import pytest
from typer.core import TyperGroup

from swarmpy.cli.kubectl import VERB_GROUPS, VERBS, KubectlGroup
from swarmpy.cli.lazy import load_command
from swarmpy.errors import PermissionDenied
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE
from tests.cli.conftest import Run
from tests.client.served import Endpoint, ServedSwarm
from tests.client.specs import web


@pytest.fixture
def run_with_web(run: Run, swarm: ServedSwarm) -> Run:
    swarm.create_service(web("web", replicas=2, log="hello"))
    return run


@pytest.mark.parametrize(
    "words",
    [
        ["kubectl", "get", "pods", "-oname"],
        ["kubectl", "get", "pods", "-o=name"],
        ["kubectl", "get", "pods", "--output=name"],
        ["kubectl", "get", "-o", "name", "pods", "--watch=false"],
        ["kubectl", "-n", "default", "get", "pods", "-o", "name"],
        ["kubectl", "--namespace=default", "get", "po", "-o", "name"],
        ["kubectl", "get", "pods", "-A=true", "-o", "name"],
        ["get", "pod", "—output=name"],
        ["kubctl", "get", "pods", "-o", "name"],
    ],
    ids=" ".join,
)
def test_equivalent_spellings_give_the_same_result(run_with_web: Run, words: list[str]) -> None:
    result = run_with_web(*words)
    assert result.exit_code == 0, result.output
    assert result.stdout.count("pod/web-") == 2


def test_a_long_dash_is_treated_as_two_hyphens_with_a_warning(run_with_web: Run) -> None:
    assert "treating it as --output=name" in run_with_web("get", "pods", "—output=name").stderr


def test_arguments_after_the_double_dash_are_unchanged(run_with_web: Run) -> None:
    result = run_with_web("kubectl", "exec", "deploy/web", "--", "echo", "-o=a", "—b", "--c=true")
    assert result.stdout == "-o=a —b --c=true\n"


@pytest.mark.parametrize(
    "words",
    [["get", "pods", "--nonsense"], ["get", "pod", "none"], ["get"], ["nonsense"]],
    ids=" ".join,
)
def test_every_failure_exits_with_code_1(run: Run, words: list[str]) -> None:
    assert run("kubectl", *words).exit_code == 1


@pytest.mark.parametrize("value", ["\u2014watch", "-o=a", "--record", "--dry-run=none"])
def test_the_value_of_a_flag_is_never_rewritten(run: Run, value: str) -> None:
    words = ["create", "deployment", "a", "--image", value, "--dry-run", "-o", "json"]
    result = run("kubectl", *words)
    [container] = json.loads(result.stdout)["spec"]["template"]["spec"]["containers"]
    assert container["image"] == value


@pytest.mark.parametrize("flag", [["-n", "shop"], ["-nshop"], ["--namespace=shop"]], ids=" ".join)
def test_every_verb_accepts_a_namespace_before_it(run: Run, flag: list[str]) -> None:
    for name in VERBS:
        command = load_command(KubectlGroup.packages, name)
        assert isinstance(command, TyperGroup) == (name in VERB_GROUPS), name
        for sub in command.list_commands(None) if name in VERB_GROUPS else [""]:
            result = run("kubectl", *flag, name, *filter(None, [sub]), "--help")
            assert result.exit_code == 0, (name, sub, result.output)


@pytest.mark.parametrize(
    "words",
    ["kubectl -n {} rollout history", "kubectl rollout -n {} history", "rollout -n {} history"],
)
def test_a_namespace_before_a_subcommand_applies(run_with_web: Run, words: str) -> None:
    assert run_with_web(*words.format("default").split(), "deploy/web").exit_code == 0
    assert "not found" in run_with_web(*words.format("other").split(), "deploy/web").stderr


def test_the_name_of_a_service_works_or_gets_a_hint(run_with_web: Run) -> None:
    assert run_with_web("exec", "web", "--", "echo", "x", "y").stdout == "x y\n"
    logs = run_with_web("logs", "web")
    assert (logs.exit_code, logs.output) == (0, run_with_web("service", "logs", "web").output)
    assert "use: -n default deployment/web" in run_with_web("attach", "web").stderr
    assert 'pods "other" not found' in run_with_web("logs", "other").stderr


def test_port_forward_finds_a_service_and_reports_a_local_port_in_use(run_with_web: Run) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        result = run_with_web("port-forward", "web", f"{port}:80")
    assert f"error: cannot listen on 127.0.0.1:{port}" in result.stderr
    assert "0:80 takes a free port" in result.stderr


def test_delete_waits_until_the_object_is_gone(run: Run, swarm: ServedSwarm) -> None:
    run("kubectl", "run", "shell", "--image=demo", "--env=fake.stop_s=5")
    assert swarm.rows("tasks")
    assert run("kubectl", "delete", "pod", "shell").stdout == 'pod "shell" deleted\n'
    assert not swarm.rows("services")


def test_followed_logs_that_are_denied_end_with_a_message(
    run_with_web: Run, endpoint: Endpoint
) -> None:
    endpoint.failures["Logs"] = [PermissionDenied("dev may not get pods/log")]
    result = run_with_web("logs", "-f", "deploy/web")
    assert result.exit_code == PermissionDenied.exit_code
    assert result.stderr.endswith("error: dev may not get pods/log\n")


def test_attaching_to_a_container_that_has_just_exited_prints_its_logs(run, swarm, endpoint):
    spec = web(replicas=1, log="hello")
    spec.task.restart.condition = RESTART_CONDITION_NONE
    swarm.create_service(spec)
    task = swarm.only("tasks")

    async def exit_first(handler, requests, context):
        swarm.simulation.hosts[task.node_id].runtime.kill(task.id, code=3)
        return await handler(requests, context)

    endpoint.wrappers["Exec"] = exit_first
    result = run("attach", "deploy/web")
    assert (result.exit_code, result.stdout.strip()) == (3, "hello"), result.output


def test_each_impersonation_flag_can_be_given_without_the_other(run):
    as_user = run("get", "pods", "--as", "system:serviceaccount:shop:unknown")
    assert isinstance(as_user.exception, SystemExit), as_user.exception
    assert "shop:unknown" in as_user.stderr
    as_group = run("get", "pods", "--as-group", "ops")
    assert (as_group.exit_code, "needs a user name" in as_group.stderr) == (2, True)
