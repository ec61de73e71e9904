"""`swarmpy context`, the --context flag, and the commands that must stay on this host."""

import json
import os
import subprocess
import sys

import pytest

from swarmpy.cli.context_flag import HOST_COMMANDS
from swarmpy.cli.local import locate, status
from swarmpy.cli.main import COMMANDS
from swarmpy.client.transport.targets import resolve
from swarmpy.errors import Locked


@pytest.fixture
def swarm_address(run, tmp_path, monkeypatch):
    """The swarm's address. Nothing selects it, and the local socket does not exist."""
    address = os.environ["SWARMPY_HOST"]
    monkeypatch.delenv("SWARMPY_HOST")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr(
        "swarmpy.client.transport.targets.default_socket", lambda *_, **__: tmp_path / "none"
    )
    monkeypatch.setattr(status, "default_state_dir", lambda: tmp_path / "state")
    return address


def test_create_use_list_and_remove(run, swarm_address):
    assert run("context", "create", "shop", "--host", swarm_address).stdout == "shop\n"
    assert run("context", "show").stdout == "default\n"
    assert run("node", "ls").exit_code == 1
    assert run("context", "use", "shop").exit_code == 0
    assert "m1" in run("node", "ls").stdout
    assert run("config", "ls").exit_code == 0
    assert run("kubectl", "config", "current-context").stdout == "shop\n"
    assert "shop *" in run("context", "ls").stdout
    assert run("context", "ls", "-q").stdout == "default\nshop\n"
    assert json.loads(run("context", "inspect", "-f", "json").stdout)["host"] == swarm_address

    assert run("context", "rm", "shop").exit_code == 6
    assert run("context", "rm", "-f", "shop", "missing").exit_code == 1
    assert run("context", "show").stdout == "shop\n"
    assert run("context", "rm", "-f", "shop").exit_code == 0
    assert run("context", "show").stdout == "default\n"


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        ("create default --host ssh://a", 2, "built in"),
        ("create ../x --host ssh://a", 2, "invalid context name"),
        ("create shop --host ssh://b", 6, "already exists"),
        ("create x --host ssh://-oBatchMode=yes", 2, "invalid SSH address"),
        ("create x --host m1", 2, "require a client certificate"),
        ("create x --host m1 --identity /nowhere.pem", 2, "No such file"),
        ("create x --host ssh://a --identity key", 2, "does not apply"),
        ("use missing", 1, "no context is named"),
        ("rm default", 2, "built in"),
    ],
)
def test_bad_input_changes_nothing(run, swarm_address, words, code, message):
    run("context", "create", "shop", "--host", "ssh://a")
    before = run("context", "ls", "-o", "json").stdout
    result = run("context", *words.split())
    assert (result.exit_code, message in result.stderr) == (code, True), result.stderr
    assert run("context", "ls", "-o", "json").stdout == before


def test_the_flag_wins_over_the_environment_which_wins_over_the_current_context(
    run, swarm_address, monkeypatch
):
    monkeypatch.setenv("SWARMPY_HOST", "unix:///nowhere")
    created = run("context", "create", "shop", "--host", swarm_address, "--use")
    assert "SWARMPY_HOST is set" in created.stderr
    assert "/nowhere" in run("node", "ls").stderr
    for words in (
        "--context shop node ls",
        "get nodes --context=shop",
        "kubectl --context shop get no",
    ):
        assert "m1" in run(*words.split()).stdout
    assert os.environ["SWARMPY_HOST"] == "unix:///nowhere"
    assert "SWARMPY_CONTEXT" not in os.environ
    assert run("--context", "", "node", "ls").exit_code == 2


@pytest.mark.parametrize("command", [*sorted(HOST_COMMANDS), "swarm leave"])
def test_a_command_for_this_host_refuses_the_flag(run, command):
    assert command.split()[0] in COMMANDS
    result = run("--context", "shop", *command.split(), "--help")
    assert result.exit_code == 2
    assert "acts on this host" in result.stderr


def test_commands_for_this_host_ignore_the_current_context(run, swarm_address, endpoint, tmp_path):
    run("context", "create", "shop", "--host", swarm_address, "--use")
    assert locate.local_socket_path(None) == resolve(None).path == tmp_path / "none"
    assert "Context: shop" in run("status").stderr  # there is no local node

    endpoint.calls.clear()
    (tmp_path / "none").touch()
    assert "Context" not in run("status").stderr
    assert endpoint.calls == []
    assert "Context: shop" in run("--context", "shop", "status").stderr


def test_backup_of_a_context_never_reads_the_local_nodes_files(
    run, swarm_address, endpoint, tmp_path
):
    run("context", "create", "shop", "--host", swarm_address, "--use")
    endpoint.failures["GetBackup"] = [Locked.node("manager")]
    assert "this manager is locked" in run("backup", str(tmp_path / "file")).stderr


def test_a_user_without_contexts_loads_no_code_for_them():
    program = (
        "import sys; from swarmpy.client import sync; "
        "from swarmpy.client.transport import address; "
        "assert address.selected_context() is None; print(*sys.modules)"
    )
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"swarmpy.client.transport.contexts", "swarmpy.client.transport.ssh"}.isdisjoint(modules)
