"""`swarmpy daemon logs` and `swarmpy daemon config`, which work without a running daemon."""

import json

import pytest
from typer.testing import CliRunner

from swarmpy.cli.main import app
from swarmpy.daemon.settings import Settings, save
from swarmpy.raft.storage.disk import LocalDisk

ENTRIES = [
    '{"event": "a", "timestamp": "2026-01-01T10:00:00Z"}',
    "Traceback of a",
    '{"event": "b", "timestamp": "2026-01-01T12:00:00Z"}',
    "Traceback of b",
]


@pytest.fixture
def run(tmp_path):
    save(Settings(tmp_path, "127.0.0.1", socket_path=tmp_path / "s"), LocalDisk())
    return lambda *words: CliRunner().invoke(app, [*words, "--state-dir", str(tmp_path)])


@pytest.mark.parametrize(
    ("flags", "first"),
    [([], 0), (["-n", "3"], 1), (["-n", "0"], 4), (["--since", "2026-01-01T11:00Z"], 2)],
)
def test_logs_reads_the_rotated_files_first(run, tmp_path, flags, first):
    (tmp_path / "daemon.log.1").write_text("\n".join(ENTRIES[:2]) + "\n")
    (tmp_path / "daemon.log").write_text("\n".join(ENTRIES[2:]) + "\n")
    assert run("daemon", "logs", *flags).stdout.splitlines() == ENTRIES[first:]


@pytest.mark.parametrize(
    ("flags", "code", "message"),
    [([], 1, "logs to its standard error"), (["-n", "x"], 2, "expected a number or all")],
)
def test_logs_errors(run, flags, code, message):
    result = run("daemon", "logs", *flags)
    assert result.exit_code == code
    assert message in result.stderr


def test_config_shows_what_a_restart_would_change(run, tmp_path):
    (tmp_path / "config.yaml").write_text("http_port: 0")
    rows = {row["name"]: row for row in json.loads(run("daemon", "config", "-o", "json").stdout)}
    assert (rows["http_port"]["value"], rows["http_port"]["after_restart"]) == (80, 0)
    assert (rows["http_port"]["source"], rows["runtime"]["source"]) == ("initial", "fixed")
    table = [line.split() for line in run("daemon", "config").stdout.splitlines()]
    assert ["http_port", "80", "initial", "0"] in table


@pytest.mark.parametrize("command", [("daemon", "config"), ("start",)])
def test_an_error_in_the_file_is_a_usage_error(run, tmp_path, command):
    (tmp_path / "config.yaml").write_text("http_port: web")
    result = run(*command)
    assert result.exit_code == 2
    assert "config.yaml:1:12 http_port: found 'web'" in result.stderr


@pytest.mark.parametrize("command", ["upgrade", "uninstall"])
def test_an_environment_that_the_installer_did_not_create_is_left_alone(run, command):
    result = run(command)
    assert result.exit_code == 1
    assert "was not installed by install.sh" in result.stderr
