"""Ctrl-C ends only the wait, and the command says so."""

import shlex

import pytest

from swarmpy import SyncClient

FILE = "services: {web: {image: 'web:%d'}}"


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("stack deploy -c - shop", "swarmpy stack rollback shop"),
        ("stack deploy -q -c - new", "swarmpy stack rm new"),
        ("stack rollback shop --to 1", "swarmpy stack rollback shop --to 2"),
        ("stack restart shop", "swarmpy status"),
        ("service create --name other web:1", "swarmpy service rm other"),
        ("service update shop_web --env A=b", "swarmpy service rollback shop_web"),
        ("rollout status deployment/web -n shop", "swarmpy rollout undo deployment/web -n shop"),
    ],
)
def test_an_interrupted_wait_says_what_to_do(run, monkeypatch, command, advice):
    def interrupt(*_args, **_options):
        raise KeyboardInterrupt

    for version in (1, 2):
        run("stack", "deploy", "-d", "-c", "-", "shop", stdin=FILE % version)
    for method in ("wait", "wait_done"):
        monkeypatch.setattr(SyncClient, method, interrupt)
    result = run(*shlex.split(command), stdin=FILE % 3)
    assert result.exit_code == 130, result.stderr
    [line] = (line for line in result.stderr.splitlines() if "continues" in line)
    assert line.endswith(advice)


@pytest.mark.parametrize("command", ["service exec shop_web", "task exec shop_web.1"])
def test_an_interrupted_exec_says_that_the_command_continues(run, monkeypatch, command):
    def interrupt(_output):
        raise KeyboardInterrupt

    run("stack", "deploy", "-c", "-", "shop", stdin=FILE % 1)
    monkeypatch.setattr("swarmpy.cli.output.terminal.read_stdin", lambda: None)
    monkeypatch.setattr("swarmpy.cli.output.terminal.write_output", interrupt)
    result = run(*command.split(), "echo")
    assert result.exit_code == 130, result.stderr
    assert "the command may continue in task" in result.stderr


@pytest.mark.parametrize(
    ("command", "method", "listing"),
    [
        ("stack backup shop", "backup_stack", "swarmpy stack backup shop --list"),
        ("volume backup data", "snapshot_volume", "swarmpy volume snapshots data"),
    ],
)
def test_an_interrupted_backup_says_it_is_cancelled(run, monkeypatch, command, method, listing):
    def interrupt(*_args, **_options):
        raise KeyboardInterrupt

    monkeypatch.setattr(SyncClient, method, interrupt)
    result = run(*command.split())
    assert result.exit_code == 130, result.stderr
    assert "cancelled the backup" in result.stderr
    assert result.stderr.endswith(f"{listing}\n")
