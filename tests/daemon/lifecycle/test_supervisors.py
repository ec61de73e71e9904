"""supervise.py and unit_main.sh treat the daemon alike, and its failures are explained."""

import os
import signal
import subprocess
import sys

import pytest

from swarmpy.daemon import bootstrap
from swarmpy.daemon.lifecycle import processes
from swarmpy.daemon.lifecycle.startup_log import exit_reason
from swarmpy.daemon.supervise import RESTART_SIGNAL, pid_file
from swarmpy.daemon.systemd import UNIT_MAIN
from swarmpy.traffic.unit_watch import RESTART_STATUS

SUPERVISE = (
    "import sys; from swarmpy.daemon.supervise import Supervisor;"
    "sys.exit(Supervisor(sys.argv[1:]).run())"
)
SUPERVISORS = {"python": [sys.executable, "-c", SUPERVISE], "shell": ["/bin/sh", str(UNIT_MAIN)]}
DAEMON = """
import os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGUSR2})
print(os.getpid(), flush=True)
if signal.sigwait({signal.SIGTERM, signal.SIGUSR2}) == signal.SIGTERM:
    sys.exit(7)
"""


@pytest.fixture(params=SUPERVISORS)
def supervised(request, tmp_path):
    """The supervisor's process and the daemon's pid, once both handle signals."""
    argv = [*SUPERVISORS[request.param], sys.executable, "-c", DAEMON, str(tmp_path)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as supervisor:
        yield supervisor, int(supervisor.stdout.readline())


def test_a_supervisor_waits_for_a_stopping_daemon_and_returns_its_code(supervised):
    supervisor, daemon = supervised
    supervisor.send_signal(signal.SIGTERM)
    assert supervisor.wait() == 7
    assert not processes.is_alive(daemon)


def test_a_supervisor_exits_with_a_restarting_daemon(supervised):
    supervisor, daemon = supervised
    assert processes.handles(supervisor.pid, RESTART_SIGNAL)
    supervisor.send_signal(RESTART_SIGNAL)
    assert supervisor.wait() == (RESTART_STATUS if supervisor.args[0] == "/bin/sh" else 0)
    assert not processes.is_alive(daemon)


SIGNAL_IN_SPAWN = """
import signal, subprocess
popen = subprocess.Popen
def signalled(*arguments, **options):
    child = popen(*arguments, **options)
    signal.raise_signal(signal.SIG{name})
    return child
subprocess.Popen = signalled
"""


@pytest.mark.parametrize(
    ("kind", "name", "code"),
    [
        ("python", "TERM", 0),
        ("python", "USR2", 0),
        ("shell", "TERM", 0),
        ("shell", "USR2", RESTART_STATUS),
    ],
)
def test_a_signal_during_the_fork_leaves_no_daemon_behind(kind, name, code):
    script = UNIT_MAIN.read_text().replace("child=$!", f"kill -s {name} $$; child=$!")
    supervisors = {
        "python": [sys.executable, "-c", SIGNAL_IN_SPAWN.format(name=name) + SUPERVISE],
        "shell": ["/bin/sh", "-c", script, "unit_main.sh"],
    }
    # The output ends only when the daemon has closed it too.
    argv = [*supervisors[kind], "sleep", "60"]
    result = subprocess.run(argv, stdout=subprocess.PIPE, timeout=20, check=False)
    assert result.returncode == code


def test_pids_from_before_a_reboot_are_not_trusted(tmp_path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        pid_file(tmp_path).write_text(str(other.pid))
        (tmp_path / f"previous-{other.pid}.lock").touch()
        assert bootstrap.running_pid(tmp_path) is None
        assert processes.traffic_pids(tmp_path) == []
    assert os.listdir(tmp_path) == ["daemon.pid"]  # noqa: PTH208


EXITED = "the daemon exited with code 1"


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        (['{"event": "node_started"}'], None),
        ([EXITED], (EXITED, "")),
        (["error: no key", "hint: restore it", EXITED, "error: later"], ("no key", "restore it")),
        (["error: one", "two", "hint: ", EXITED], ("one\ntwo", "")),
        (["error: no key", "hint:", EXITED], ("no key", "")),
        (["Traceback", "ImportError: x", EXITED], (f"{EXITED}: ImportError: x", "")),
        (["    | KeyError: 'x'", "    +------", EXITED], (f"{EXITED}: KeyError: 'x'", "")),
    ],
)
def test_the_reason_for_an_exit_is_found_in_the_log(lines, reason):
    assert exit_reason(lines) == reason


HELPER_COMMAND = """
import os
from swarmpy.daemon.lifecycle.supervisor_link import SupervisorLink
from swarmpy.system.linux import outside_unit
SupervisorLink(os.environ)
print(outside_unit(["watchdog"])[0])
"""


@pytest.mark.parametrize(
    ("notify_socket", "program"), [("@unused", "systemd-run"), ("", "watchdog")]
)
def test_only_the_daemon_of_a_unit_starts_watchdogs_in_a_scope(tmp_path, notify_socket, program):
    (tmp_path / "systemd-run").write_text("#!/bin/sh\n")
    (tmp_path / "systemd-run").chmod(0o755)
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "RUNTIME_DIRECTORY": str(tmp_path),
        "INVOCATION_ID": "a terminal can have one too",
        "NOTIFY_SOCKET": notify_socket,
    }
    argv = [*SUPERVISORS["shell"], sys.executable, "-c", HELPER_COMMAND]
    assert subprocess.check_output(argv, env=variables, text=True).strip() == program
