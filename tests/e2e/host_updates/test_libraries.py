"""After an update of a library or of Python, a restart leaves no process on the old file."""

import sys
import time
from pathlib import Path

import psutil
import pytest

from swarmpy.traffic.servers import PROXY_DRAIN_S
from tests.e2e.cluster import until
from tests.e2e.control_plane.test_systemd import GUARD, TRAFFIC_PROCESSES, WAIT_S, is_ready
from tests.e2e.host_updates.site import (
    deploy_container,
    deploy_process,
    load_images,
    no_request_fails,
    serves,
)
from tests.e2e.remote.systemd_hosts import systemd_hosts
from tests.e2e.systemd_box import ADDRESS, SWARMPY, systemd_box

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

PYTHON = str(Path(sys.executable).resolve())
OWN_PROCESSES = r"-m swarmpy\.|task_supervisor|watchdog_main"
TASK = "/srv/server.py$"


def library(name):
    return next(one.path for one in psutil.Process().memory_maps() if f"/{name}.so" in one.path)


def update(box, path):
    """Replace a file as a package manager does.

    An overlay marks only files of its upper layer as deleted, so a test also calls this first.
    """
    box.run("sh", "-ec", 'cp -p "$1" "$1.new"; mv "$1.new" "$1"', "sh", path)


def outdated(box, path):
    """Return SwarmPy's processes that map the previous version of a file."""
    maps = [f"/proc/{pid}/maps" for pid in box.pids(OWN_PROCESSES)]
    found = box.run("grep", "-lsF", f"{path} (deleted)", *maps, code=None).stdout
    return {line.split("/")[2] for line in found.split()}


def test_systemctl_restart_hands_over_after_an_update_of_openssl(tmp_path):
    check_handover(tmp_path, library("libssl"), ("systemctl", "restart", "swarmpy"))


def test_swarmpy_restart_hands_over_after_an_update_of_python(tmp_path):
    check_handover(tmp_path, PYTHON, (SWARMPY, "restart"))


def check_handover(tmp_path, path, restart):
    """No process keeps the old file, no request fails, and the task keeps running."""
    with systemd_box(tmp_path) as box:
        update(box, path)
        box.swarmpy("init", "--runtime", "process")
        deploy_process(box)
        until(lambda: serves(box), WAIT_S, "the site serves")
        [task], workers = box.pids(TASK), box.pids(r"-m swarmpy\.ingress")
        update(box, path)
        assert box.pids(TRAFFIC_PROCESSES) <= outdated(box, path)

        with no_request_fails(box, f"shop.example@{ADDRESS}:80", "127.0.0.1:8080"):
            box.run(*restart)
            until(lambda: not workers & outdated(box, path), WAIT_S, "the old workers have exited")
            time.sleep(PROXY_DRAIN_S + 1)  # a connection through the old proxy outlasts this
        until(lambda: not outdated(box, path), WAIT_S, "no process maps the old file")
        assert box.pids(TASK) == {task}

        box.run("curl", "-sf", "127.0.0.1:8080/afterwards")
        logs = ("service", "logs", "shop_web")
        until(lambda: "/afterwards" in output(box, *logs), WAIT_S, "its log continues")
        box.run("kill", "-USR2", task)
        tasks = ("service", "ps", "shop_web")
        until(lambda: "140" in output(box, *tasks), WAIT_S, "its exit code is reported")


def output(box, *argv):
    result = box.swarmpy(*argv)
    return result.stdout + result.stderr


def test_a_restart_replaces_the_userspace_tunnel(tmp_path, image_file):
    """On a kernel with WireGuard there is no such process, and only the others are checked."""
    libc = library("libc")
    with systemd_hosts(2, tmp_path) as site:
        box, address = site.boxes["h1"], site.address("h1")
        update(box, libc)
        for one in site.boxes.values():
            load_images(one, image_file)
        site.create_swarm()
        deploy_container(box, deploy={"placement": {"constraints": ["node.hostname==h2"]}})
        until(lambda: serves(box, address), WAIT_S, "the site serves through the other node")
        update(box, libc)
        assert box.pids(r"-m swarmpy\.(traffic|dataplane\.wireguard)") <= outdated(box, libc)
        print(box.run("pgrep", "-af", "--", OWN_PROCESSES).stdout)

        with no_request_fails(box, f"shop.example@{address}:80", f"{address}:8080"):
            box.run("systemctl", "restart", "swarmpy")
            until(lambda: not outdated(box, libc), WAIT_S, "no process maps the old file")
            assert is_ready(box)


def test_a_new_daemon_replaces_the_lease_watchdog(tmp_path):
    def guard(lease_s):
        script = GUARD.replace("+ 15", f"+ {lease_s}").replace("time.sleep(600)", "")
        unit = ("systemd-run", "--wait", "--property=KillMode=process")
        box.run(*unit, sys.executable, "-c", script)
        return box.pids("watchdog_main")

    with systemd_box(tmp_path) as box:
        update(box, PYTHON)
        box.run("systemd-run", "--unit=container-c0ffee", "sleep", "4321")
        [old] = guard(600)
        update(box, PYTHON)
        [new] = guard(600)
        assert new != old
        assert box.pids("sleep 4321")
        assert guard(1) == {new}
        until(lambda: not box.pids("sleep 4321"), WAIT_S, "the new watchdog kills the container")
