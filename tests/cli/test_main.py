"""The entry point: fast help, one clear message per error, and the documented exit codes."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

import swarmpy
from swarmpy import errors
from swarmpy.cli.main import COMMANDS, app
from swarmpy.daemon.settings import Settings, save
from swarmpy.raft.storage.disk import LocalDisk
from tests.cli.conftest import Run
from tests.client.served import Endpoint


def test_help_names_every_command() -> None:
    result = CliRunner().invoke(app, ["--help"])
    assert result.exit_code == 0
    listed = [name for name in COMMANDS if f"\n  {name}  " in result.stdout]
    assert 3 < len(listed) <= 35
    assert re.search(r"Start here:\n  machine init .*\n  stack deploy .*\n  status ", result.stdout)
    everything = CliRunner().invoke(app, ["--help-all"]).stdout
    assert all(f"  {name} " in everything for name in (*COMMANDS, "port-forward"))


def test_no_help_text_promises_an_atomic_rollout() -> None:
    """Another test keeps the reference equal to the help texts."""
    reference = Path(__file__).parents[2] / "docs/reference/cli.md"
    assert "atomic" not in reference.read_text().lower()


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_help(name: str) -> None:
    result = CliRunner().invoke(app, [name, "--help"])
    assert result.exit_code == 0, result.output
    assert result.stdout.startswith("Usage:")


def test_importing_swarmpy_imports_no_client() -> None:
    program = "import sys, swarmpy; sys.exit('grpc' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_version_prints_the_version() -> None:
    assert CliRunner().invoke(app, ["version"]).stdout.strip() == swarmpy.__version__


def test_version_flag_prints_the_version() -> None:
    assert CliRunner().invoke(app, ["--version"]).stdout.strip() == swarmpy.__version__


def test_an_unknown_command_is_a_usage_error() -> None:
    assert CliRunner().invoke(app, ["swim"]).exit_code == 2


@pytest.mark.parametrize(
    ("args", "suggestion"),
    [
        (["servce", "ls"], "Did you mean service?"),
        (["dscribe", "pod"], "Did you mean describe?"),
        (["join-token", "worker"], "swarmpy swarm join-token"),
        (["ps"], "swarmpy task ls"),
        (["service", "cp", "web:/a", "."], "Use: swarmpy cp"),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
def test_an_unknown_command_suggests_the_right_one(args: list[str], suggestion: str) -> None:
    result = CliRunner().invoke(app, args)
    assert result.exit_code == 2
    assert suggestion in result.stderr


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (errors.NotFound("x"), 1),
        (errors.InvalidInput("x"), 2),
        (errors.CannotBePlaced("x"), 3),
        (errors.Unhealthy("x"), 4),
        (errors.RolledBack("x"), 4),
        (errors.TimedOut("x"), 5),
        (errors.Conflict("x"), 6),
        (errors.AlreadyExists("x"), 6),
    ],
    ids=lambda value: type(value).__name__ if isinstance(value, Exception) else str(value),
)
def test_errors_set_their_exit_code(
    run: Run, endpoint: Endpoint, error: errors.SwarmPyError, code: int
) -> None:
    endpoint.failures["ListStacks"] = [error]
    assert run("stack", "ls").exit_code == code


def test_an_error_is_one_message_and_a_hint(run: Run) -> None:
    result = run("service", "inspect", "nothing")
    assert result.stdout == ""
    assert result.stderr == "error: no service is named 'nothing'\nhint: swarmpy service ls\n"
    assert result.exit_code == 1


def test_debug_mode_raises_the_error(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SWARMPY_DEBUG", "1")
    assert isinstance(run("service", "inspect", "nothing").exception, errors.NotFound)


def test_without_a_daemon_the_hint_suggests_init(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/none.sock")
    result = CliRunner().invoke(app, ["node", "ls"])
    assert result.exit_code == 1
    assert result.stderr.startswith("error: no node daemon is listening at")
    assert "hint: swarmpy init" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("output", "config", "code"),
    [("json", "", 0), ("table", "", 0), ("json", "größe: 1", 2)],
    ids=["json", "table", "error"],
)
def test_output_is_utf8_under_an_ascii_locale(
    tmp_path: Path, output: str, config: str, code: int
) -> None:
    save(Settings(tmp_path, "127.0.0.1", hostname="größe"), LocalDisk())
    (tmp_path / "config.yaml").write_bytes(config.encode())
    argv = ["daemon", "config", "--state-dir", str(tmp_path), "-o", output]

    def run_under(locale: str) -> tuple[int, bytes]:
        result = subprocess.run(
            [sys.executable, "-c", "from swarmpy.cli.main import main; main()", *argv],
            env=os.environ | {"LC_ALL": locale, "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"},
            capture_output=True,
            check=False,
        )
        return result.returncode, result.stdout + result.stderr

    returncode, printed = run_under("C")
    assert (returncode, "größe".encode() in printed) == (code, True), printed
    assert (returncode, printed) == run_under("C.UTF-8")


@pytest.mark.parametrize(
    "args",
    [("service", "inspect", "web\u200b"), ("service", "ls", "\u200b")],
    ids=["name", "usage"],
)
def test_an_error_names_an_invisible_character(run: Run, args: tuple[str, ...]) -> None:
    assert "U+200B (zero width space), remove it" in run(*args).stderr


EXITING = """
import atexit, os, sys, threading
from swarmpy.cli.main import main
class Teardown:
    def __del__(self, write=os.write):
        write(2, b"teardown")
sys.kept = Teardown()
atexit.register(print, "handler", end="")
"""


def run_main(setup: str, *args: str, **streams: int) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", f"{EXITING}{setup}\nmain()", *args]
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | streams
    environment = os.environ | {"PYTHONUNBUFFERED": ""}
    return subprocess.run(command, env=environment, text=True, check=False, **streams)


@pytest.mark.parametrize(("argument", "code"), [("--version", 0), ("--unknown", 2)])
def test_the_exit_runs_handlers_and_flushes_but_skips_teardown(argument: str, code: int) -> None:
    result = run_main("", argument)
    assert (result.returncode, result.stdout.endswith("handler")) == (code, True)
    assert "teardown" not in result.stderr


def test_the_exit_waits_for_a_thread() -> None:
    thread = "threading.Thread(target=lambda: print(threading.main_thread().join())).start()"
    assert run_main(thread, "--version").stdout.endswith("None\nhandler")


def test_output_that_cannot_be_flushed_on_exit_is_an_error() -> None:
    with Path("/dev/full").open("w") as full:
        assert run_main("", "--unknown", stdout=full.fileno()).returncode == 120


def test_the_help_names_the_compose_key_of_cron_jobs() -> None:
    lines = CliRunner().invoke(app, ["--help"]).stdout.splitlines()
    assert any("cronjob" in line and "x-cron" in line for line in lines)
