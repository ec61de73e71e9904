"""A node as a unit of a real systemd."""

import contextlib
import json
import subprocess
import sys

import pytest

from tests.e2e.cluster import until
from tests.e2e.paths import REPO_ROOT
from tests.e2e.systemd_box import ADDRESS, systemd_box
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(300)]

WAIT_S = 90
UNIT = "swarmpy.service"
DAEMON_PROCESSES = r"-m swarmpy\.(daemon|gossip)"
TRAFFIC_PROCESSES = r"-m swarmpy\.(traffic|ingress)"
SERVER = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "10")
        self.end_headers()
        self.wfile.write(b"hello from")
http.server.ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"""
STACK = f"""
services:
  web:
    image: none
    command: [{sys.executable}, /srv/server.py]
    ports: ["8080:80"]
    x-swarmpy: {{ingress: {{host: shop.example}}}}
"""
SECOND_DIR = "/srv/second node 100%"
SECOND = (
    "--state-dir", SECOND_DIR, "--runtime", "process", "--advertise-addr", "127.0.0.2",
    "--cluster-port", "3377", "--api-port", "3378", "--gossip-port", "3379",
    "--kubernetes-port", "0", "--http-port", "0", "--https-port", "0",
)  # fmt: skip
DOCKER_UNIT = f"""
[Service]
Type=notify
ExecStart={REPO_ROOT}/scripts/dockerd --exec-opt native.cgroupdriver=cgroupfs --ip6tables=false
Delegate=yes
KillMode=process
[Install]
WantedBy=multi-user.target
"""


@pytest.fixture(scope="module")
def box(tmp_path_factory):
    """A node with one task, which 0.1 has installed and this version has stopped and taken over."""
    release = environment_for(release_tree("0.1.0"))
    with systemd_box(tmp_path_factory.mktemp("box")) as box:
        variables = " ".join(f"{name}={value}" for name, value in release.items())
        box.run("systemctl", "set-environment", *variables.split())
        box.swarmpy("init", "--runtime", "process", **release)
        box.write("/srv/server.py", SERVER)
        box.swarmpy("stack", "deploy", "-c", "-", "shop", stdin=STACK, **release)
        box.run("systemctl", "unset-environment", *release)
        tasks = box.pids("/srv/server.py$")
        assert (len(tasks), box.show(UNIT, "Type")) == (1, "simple")
        box.swarmpy("stop")
        box.swarmpy("restart")
        assert box.pids("/srv/server.py$") == tasks
        yield box


def units(box):
    return set(box.run("ls", "/etc/systemd/system").stdout.split())


def is_ready(box):
    return box.swarmpy("start", "--timeout", "60s", code=None).returncode == 0


def test_systemd_accepts_the_unit_and_its_settings(box):
    expected = {
        "Type": "notify",
        "StartLimitIntervalUSec": "0",
        "OOMPolicy": "continue",
        "OOMScoreAdjust": "-500",
        "Delegate": "yes",
        "UnitFileState": "enabled",
        "ActiveState": "active",
    }
    assert {name: box.show(UNIT, name) for name in expected} == expected
    assert UNIT not in box.run("systemd-analyze", "verify", UNIT).stderr


@contextlib.contextmanager
def only_the_daemon_is_replaced(box):
    """The task and the traffic processes stay, and no request fails."""
    others = f"/srv/server.py$|{TRAFFIC_PROCESSES}"
    kept, old = box.pids(others), box.pids(DAEMON_PROCESSES)
    load = (sys.executable, str(REPO_ROOT / "tests/e2e/upgrade/load.py"))
    argv = box.command(*load, f"shop.example@{ADDRESS}:80", "127.0.0.1:8080")
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        yield
        until(lambda: not old & box.pids(DAEMON_PROCESSES), WAIT_S, "the old processes have exited")
        assert is_ready(box)
        results = json.loads(client.communicate(timeout=WAIT_S)[0]).values()
    assert [result["failed"] for result in results] == [[]] * 4
    assert min(result["succeeded"] for result in results) >= 10
    assert box.pids(others) == kept


def signal_daemon(box, name):
    [pid] = box.run("pgrep", "-P", box.show(UNIT, "MainPID")).stdout.split()
    box.run("kill", f"-{name}", pid)


def test_restarts_keep_the_task_and_fail_no_request(box):
    with only_the_daemon_is_replaced(box):
        box.run("systemctl", "restart", "swarmpy")
        assert is_ready(box)
        box.swarmpy("restart")
    assert box.show(UNIT, "NRestarts") == "0"


def test_a_killed_or_frozen_daemon_is_replaced_and_fails_no_request(box):
    for name in ("KILL", "STOP"):
        with only_the_daemon_is_replaced(box):
            signal_daemon(box, name)
    journal = box.run("journalctl", "-u", UNIT).stdout
    assert "daemon_frozen" in journal
    assert "most recent call first" in journal


def test_traffic_is_served_while_the_unit_is_inactive_for_a_restart(box):
    with only_the_daemon_is_replaced(box):
        box.run("kill", "-USR2", box.show(UNIT, "MainPID"))  # as for a node with leases
        until(lambda: box.show(UNIT, "ActiveState") == "inactive", WAIT_S, "the daemon exits")
        box.run("sleep", "5")
        box.run("systemctl", "start", UNIT)


@pytest.mark.parametrize("code", [1, 2])
def test_a_crash_loop_fails_no_request_and_systemctl_stop_ends_the_traffic(box, code):
    box.write("/srv/sitecustomize.py", f"import os; os._exit({code})")

    def crash_repeatedly():
        restarts = int(box.show(UNIT, "NRestarts"))
        box.run("systemctl", "set-environment", "PYTHONPATH=/srv")
        signal_daemon(box, "KILL")
        until(lambda: int(box.show(UNIT, "NRestarts")) > restarts + 3, WAIT_S, "it fails again")

    with only_the_daemon_is_replaced(box):
        crash_repeatedly()
        box.run("systemctl", "unset-environment", "PYTHONPATH")
        box.swarmpy("restart")
    crash_repeatedly()
    box.run("systemctl", "stop", UNIT)
    box.run("systemctl", "unset-environment", "PYTHONPATH")
    until(lambda: not box.pids(f"{DAEMON_PROCESSES}|{TRAFFIC_PROCESSES}"), WAIT_S, "all have ended")
    assert is_ready(box)


def test_a_second_node_has_its_own_unit_passphrase_and_failure_reason(box):
    before, main_pid = units(box), box.show(UNIT, "MainPID")
    box.write("/srv/passphrase", "correct horse battery staple\n")
    box.swarmpy("init", *SECOND, "--key-source", "passphrase", SWARMPY_PASSPHRASE="srv/passphrase")
    [unit] = units(box) - before

    # A command that lacks the variable keeps it in the unit, so the node needs no unlock.
    box.run("mv", "/srv/passphrase", "/srv/moved")
    failed = box.swarmpy("restart", "--state-dir", SECOND_DIR, code=5)
    assert "the daemon failed to start: cannot read /srv/passphrase" in failed.stderr
    assert f"journalctl -u {unit.removesuffix('.service')}" in failed.stderr
    assert "daemon.log" not in failed.stderr
    box.run("mv", "/srv/moved", "/srv/passphrase")
    box.swarmpy("restart", "--state-dir", SECOND_DIR)

    box.swarmpy("leave", "--force", "--state-dir", SECOND_DIR)
    assert box.pids("swarmpy.daemon /srv/second") == set()
    assert (units(box), box.show(UNIT, "MainPID")) == (before, main_pid)


def test_the_daemon_ends_with_the_main_process_and_is_started_again(box):
    old = box.pids(DAEMON_PROCESSES)
    box.run("kill", "-KILL", box.show(UNIT, "MainPID"))
    until(lambda: box.show(UNIT, "NRestarts") != "0", WAIT_S, "systemd restarts the unit")
    until(lambda: box.show(UNIT, "ActiveState") == "active", WAIT_S, "the daemon responds")
    until(lambda: not old & box.pids(DAEMON_PROCESSES), WAIT_S, "the old processes have exited")


def test_stop_keeps_the_task_and_the_unit_and_leave_removes_both(box):
    tasks = box.pids("/srv/server.py$")
    box.swarmpy("stop")
    assert box.pids(f"{DAEMON_PROCESSES}|{TRAFFIC_PROCESSES}") == set()
    assert box.pids("/srv/server.py$") == tasks
    assert (box.show(UNIT, "ActiveState"), box.show(UNIT, "UnitFileState")) == (
        "inactive",
        "enabled",
    )
    box.swarmpy("leave", "--force")
    assert UNIT not in units(box)
    assert box.pids("/srv/server.py$") == set()


def test_a_stack_comes_back_unattended_after_a_reboot(tmp_path, image_file):
    with systemd_box(tmp_path) as box:
        box.write("/etc/systemd/system/docker.service", DOCKER_UNIT)
        box.run("systemctl", "enable", "--now", "docker")
        with image_file.open("rb") as images:
            subprocess.run(box.command("docker", "load", "-q"), stdin=images, check=True)
        box.write("/srv/passphrase", "correct horse battery staple\n")
        box.swarmpy("init", "--key-source", "passphrase", SWARMPY_PASSPHRASE="/srv/passphrase")
        stack = {
            "image": "swarmpy/hello:1",
            "ports": ["8080:80"],
            "stop_grace_period": "1s",
            "x-swarmpy": {"ingress": {"host": "shop.example"}},
        }
        box.swarmpy(
            "stack", "deploy", "-c", "-", "shop", stdin=json.dumps({"services": {"web": stack}})
        )

        def serves():
            curl = ("curl", "-sf", "-m", "3", "-H", "Host: shop.example")
            pages = [box.run(*curl, f"{ADDRESS}:{port}", code=None).stdout for port in (80, 8080)]
            return all("hello from" in page for page in pages)

        until(serves, WAIT_S, "the stack serves")
        box.run("touch", "/run/before-the-reboot")
        box.reboot()
        box.run("test", "-e", "/run/before-the-reboot", code=1)
        until(serves, WAIT_S, "the stack serves after the reboot")


GUARD = """
import asyncio, os, pathlib, time
from swarmpy.daemon.lifecycle.supervisor_link import SupervisorLink
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.fence.host import HostFence
from swarmpy.interfaces.fence import GuardedContainer
SupervisorLink(os.environ)
clock = SystemClock()
container = GuardedContainer("c0ffee", "task", ("volume",), clock.monotonic() + 15, 0)
asyncio.run(HostFence(pathlib.Path("/run/fence"), clock).guard(container))
pathlib.Path("/run/guarded").touch()
time.sleep(600)
"""


def test_the_lease_watchdog_outlives_every_process_of_the_unit(tmp_path):
    with systemd_box(tmp_path) as box:
        box.write("/srv/guard.py", GUARD)
        box.run("systemd-run", "--unit=container-c0ffee", "sleep", "4321")
        daemon = (
            "--unit=daemon",
            "--setenv=SWARMPY_SUPERVISOR_PID=1",
            "--property=NotifyAccess=all",
            sys.executable,
        )
        box.run("systemd-run", *daemon, "/srv/guard.py")
        until(lambda: not box.run("ls", "/run/guarded", code=None).returncode, WAIT_S, "it guards")
        box.run("systemctl", "kill", "--signal=KILL", "daemon")
        until(lambda: not box.pids("/srv/guard.py"), WAIT_S, "the daemon is dead")
        assert box.pids("sleep 4321")
        until(lambda: not box.pids("sleep 4321"), WAIT_S, "the watchdog kills the container")
