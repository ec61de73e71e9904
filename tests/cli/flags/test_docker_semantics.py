"""Docker's meaning of flag values: empty and zero values, `self`, env files and commands."""

import json
import os
import subprocess

import pytest

from swarmpy.cli.flags.node import NodeFlags
from swarmpy.cli.flags.parse import env_file, variables
from swarmpy.cli.local import locate
from swarmpy.cli.output import render, time
from swarmpy.errors import InvalidInput
from tests.cli.conftest import create_objects, only_spec


@pytest.fixture
def container(run, swarm):
    """Run a service command, and return the resulting container spec."""

    def after(verb, *words):
        result = run("service", verb, "-d", *words)
        assert result.exit_code == 0, result.output
        return only_spec(swarm).task.containers[0]

    return after


def test_an_update_sets_and_clears_empty_values(run, container):
    def markers(spec):
        return [
            spec.no_entrypoint,
            spec.no_args,
            spec.no_stop_grace,
            spec.secrets[0].no_permissions,
        ]

    create_objects(run, secret="k")
    empty = ["--entrypoint", "", "--stop-grace-period=0", "--secret", "target=k,source=k,mode=0"]
    values = ["--entrypoint=sh", "--args=-x", "--stop-grace-period=1s", "--secret=k,mode=0400"]
    assert markers(container("create", *empty, "demo")) == [True, False, True, True]
    assert markers(container("update", *values, "demo")) == [False] * 4
    emptied = container("update", *empty, "--args=", "demo")
    assert markers(emptied) == [True] * 4
    assert (list(emptied.command), list(emptied.args), emptied.stop_grace_s) == ([], [], 0)
    assert markers(container("update", "-e=A=1", "demo")) == [True] * 4
    restored = container("update", "--entrypoint-rm", "--args-rm", "demo")
    assert markers(restored) == [False, False, True, True]


@pytest.mark.parametrize(
    ("flag", "value"),
    [
        ("--user", "xyz"),
        ("--workdir", "/xyz"),
        ("--hostname", "xyz"),
        ("--stop-signal", "SIGQUIT"),
        ("--log-driver", "xyz"),
        ("--health-cmd", "xyz"),
    ],
)
def test_an_empty_value_restores_the_default(container, flag, value):
    assert value in str(container("create", flag, value, "demo"))
    assert value not in str(container("update", flag, "", "demo"))


def test_health_checks_can_be_enabled_again(container):
    assert container("create", "--no-healthcheck", "demo").health_check.test == ["NONE"]
    assert not container("update", "--no-healthcheck=false", "demo").HasField("health_check")


def test_removing_the_health_command_keeps_the_timings(container):
    container("create", "--health-cmd", "true", "--health-interval", "2s", "demo")
    check = container("update", "--health-cmd", "", "demo").health_check
    assert (check.test, check.interval_s) == ([], 2)


def test_bare_labels_and_two_ports_for_one_target(container, swarm):
    container("create", "-l", "front", "-p", "80:80", "-p8080:80", "demo")
    spec = only_spec(swarm)
    assert dict(spec.labels) == {"front": ""}
    assert [port.published for port in spec.endpoint.ports] == [80, 8080]


@pytest.mark.parametrize(
    ("line", "args"),
    [
        ("alpine ping -c 3 -q db", "ping -c 3 -q db"),
        ("traefik --providers.swarm=true -d", "--providers.swarm=true -d"),
        ("alpine -- sh -d=false", "sh -d=false"),
        ("alpine sleep 1 --name x", "sleep 1"),
        ("alpine ls -l", "ls -l"),
    ],
)
def test_words_after_the_image(container, line, args):
    assert container("create", *line.split()).args == args.split()


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("service create -d=maybe demo", 2, "expected true or false"),
        ("service create -d demo --replcas 3", 2, "--replicas"),
        ("service create -d demo python -u app.py", 0, "put -- before the command"),
        ("service create -d --isolation default demo", 0, "--isolation has no effect"),
        ("service create -d --isolation hyperv demo", 2, "hint: remove the flag"),
        ("service create -d --with-registry-auth demo", 0, "swarmpy registry login"),
        ("service create -d --limit-memory= demo", 0, "its value is empty"),
        ("service create --no-healthcheck --health-cmd true demo", 2, "conflicts"),
        ("config create --template-driver jinja a -", 2, "expected golang"),
        ("swarm update --task-history-limit 0", 2, "use 1 to 1000"),
        ("swarm update --cert-expiry 0s", 2, "cannot be zero"),
        ("swarm ca --cert-expiry 48h", 2, "require --rotate"),
        ("node inspect --pretty -f=json w1", 0, "--pretty has no effect"),
    ],
)
def test_warnings_and_refusals(run, swarm, line, code, message):
    result = run(*line.split())
    assert (result.exit_code, message in result.stderr) == (code, True), result.output
    assert not (code and swarm.rows("services"))


def test_swarm_settings(run, swarm):
    assert run("swarm", "ca", "--rotate", "-d", "--cert-expiry=48h").exit_code == 0
    assert swarm.cluster.spec.node_certificate_ttl_s == 48 * 3600
    assert run("swarm", "update", "--default-addr-pool=10.1.0.0/16,10.2.0.0/16").exit_code == 0
    assert swarm.cluster.spec.address_pools == ["10.1.0.0/16", "10.2.0.0/16"]


def test_node_addresses_take_a_port_or_an_interface():
    settings = NodeFlags(advertise_addr="lo:2400", listen_addr="0.0.0.0:2400").settings()
    assert (settings.advertise_address, settings.cluster_port) == ("127.0.0.1", 2400)
    with pytest.raises(InvalidInput, match="different ports"):
        NodeFlags(advertise_addr="lo:2400", cluster_port=2500).settings()


def test_since_takes_a_unix_time():
    assert time.past_ms("1700000000.5") == 1_700_000_000_500


def test_prune_false_refuses_to_remove_a_service(run, swarm, tmp_path):
    for name in "ab":
        (tmp_path / name).write_text(f"services: {{{name}: {{image: demo}}}}")
    deploy = ["stack", "deploy", "-d", f"-c={tmp_path}/a,{tmp_path}/b", "--prune=false", "shop"]
    run("stack", "deploy", "-d", "-c", "-", "shop", stdin="services: {old: {image: demo}}")
    refused = run(*deploy)
    assert (refused.exit_code, "would remove shop_old" in refused.stderr) == (2, True)
    assert only_spec(swarm).name == "shop_old"
    run("service", "rm", "shop_old")
    assert run(*deploy).exit_code == 0
    assert len(swarm.rows("services")) == 2


def test_self_is_the_local_node(run, swarm, monkeypatch):
    run("service", "create", "-d", "demo")
    task = swarm.only("tasks")
    monkeypatch.setattr(locate, "local_node_id", lambda: task.node_id)
    assert run("node", "inspect", "self", "-f", "{{.ID}}").stdout.split() == [task.node_id]
    assert len(json.loads(run("node", "inspect", "self", "m1", "-f=json").stdout)) == 2
    for line in ("node ps", "node ps self self", "service ps demo -f node=self"):
        assert run(*line.split(), "-q").stdout.split() == [task.id]
    unresolved = run("node", "ps", "--no-resolve", "--format={{.Name}} {{.Node}}").stdout
    assert unresolved == f"{task.service_id}.1 {task.node_id}\n"
    monkeypatch.setattr(locate, "local_node_id", lambda: "")
    assert "cannot resolve 'self'" in run("node", "inspect", "self").stderr


ENV_FILE = "\ufeffA=\"x y\"\r\n  # note\n\tB='$A' # z \nC=a\\n\x0cb\rc\nD=\nINHERITED\nUNSET\n"
LITERAL = {"A": '"x y"', "B": "'$A' # z ", "C": "a\\n\x0cb\rc", "D": "", "INHERITED": "1"}


@pytest.fixture
def env_path(tmp_path, monkeypatch):
    monkeypatch.setenv("INHERITED", "1")
    monkeypatch.delenv("UNSET", raising=False)
    (tmp_path / "env").write_bytes(ENV_FILE.encode())
    return str(tmp_path / "env")


def test_env_file_values_are_literal(env_path):
    assert variables([], [env_path]) == LITERAL


@pytest.mark.skipif("SWARMPY_TEST_KUBECTL" not in os.environ, reason="kubectl is not installed")
@pytest.mark.system
def test_from_env_file_agrees_with_kubectl(run, swarm, env_path):
    kubectl = [os.environ["SWARMPY_TEST_KUBECTL"], "create", "configmap", "app", "-o=json"]
    kubectl += ["--dry-run=client", f"--from-env-file={env_path}"]
    expected = json.loads(subprocess.check_output(kubectl))["data"]
    assert expected == {**LITERAL, "UNSET": ""}
    result = run("config", "create", "app", "--from-env-file", env_path)
    row = swarm.only("configs")
    assert {key: value.decode() for key, value in row.spec.entries.items()} == expected
    assert "the quotes in the value of A are part of the value" in result.stderr


@pytest.mark.parametrize("line", [b"A B=hush", b"=hush", b"A=hush\xff"])
def test_an_invalid_env_line_is_located_but_not_quoted(tmp_path, line):
    (tmp_path / "env").write_bytes(b"OK=1\n" + line)
    with pytest.raises(InvalidInput, match="env:2: ") as caught:
        variables([], [str(tmp_path / "env")])
    assert "hush" not in caught.value.message


CONTROLS, ESCAPED = "a\x1b]0;x\x07\r\x9b\u202eb", "a\\x1b]0;x\\x07\\r\\x9b\\u202eb"


@pytest.mark.parametrize("line", ["service ls", "kubectl get deployments"])
def test_errors_escape_control_characters(run, endpoint, line):
    for method in ("ListServices", "Watch", "ListStacks", "ListNodes"):
        endpoint.failures[method] = [InvalidInput(CONTROLS, remedy=CONTROLS)]
    names = "U+009B (control character), remove it; U+202E (right-to-left override), remove it"
    assert run(*line.split()).stderr == f"error: {ESCAPED}; it contains {names}\nhint: {ESCAPED}\n"


def test_warnings_and_usage_errors_escape_control_characters(run, capsys):
    render.warn(f"{CONTROLS}\n")
    assert capsys.readouterr().err == f"warning: {ESCAPED}\\n\n"
    assert f"'{ESCAPED}=x'" in run("service", "create", "--mount", f"{CONTROLS}=x", "demo").stderr


def test_export_in_an_env_file_is_ignored_with_a_warning(tmp_path, capsys):
    path = tmp_path / "env"
    path.write_text("export A=1\n")
    assert list(env_file(str(path))) == [("A", "1")]
    assert "env:1: 'export' is ignored" in capsys.readouterr().err
