"""`status` names the failures of containers that keep running."""

import json
import subprocess

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine

PROMISED_S = 60
CANNOT_START = """
services:
  web:
    image: swarmpy/hello:1
    init: true
    command: sleep 9999
    working_dir: /tmp/work
    healthcheck: {test: [CMD, "true"], interval: 1s, retries: 2}
"""
TIMES_OUT = """
services:
  web:
    image: swarmpy/hello:1
    init: true
    command: sleep 9999
    healthcheck:
      test: [CMD-SHELL, "cat /proc/loadavg /proc/uptime >&2; [ ! -e /tmp/hang ] || sleep 30"]
      interval: 1s
      timeout: 2s
      retries: 2
"""
HANGS = r"""
services:
  web:
    image: swarmpy/hello:1
    init: true
    command:
      - sh
      - -c
      - |
        mkdir /tmp/cgi-bin
        printf '#!/bin/sh\n[ ! -e /tmp/hang ] || sleep 200\necho; echo ok\n' > /tmp/cgi-bin/page
        chmod +x /tmp/cgi-bin/page; exec httpd -f -h /tmp
    x-swarmpy: {ingress: {host: hang.test, port: 80}}
"""


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as started:
        yield started


def deploy(swarm, name, text):
    (file := swarm.root / f"{name}.yaml").write_text(text)
    swarm.must("stack", "deploy", "-c", str(file), name)


def causes(swarm, service):
    printed = swarm.run("status", "--state-dir", str(swarm.dir(1)), "--format", "json").stdout
    problems = json.loads(printed)["swarm"].get("problems", ())
    return {one["reason"]: one["cause"] for one in problems if one["name"] == service}


def test_a_check_that_cannot_start_has_failed(swarm):
    deploy(swarm, "kept", CANNOT_START)
    deploy(swarm, "replaced", CANNOT_START + "    x-swarmpy: {replace_unhealthy: immediately}\n")
    [first] = swarm.tasks("replaced_web")
    for service in ("kept_web", "replaced_web"):
        swarm.must("service", "exec", service, "--", "rmdir", "/tmp/work")

    def is_replaced():
        return any(one["id"] != first["id"] for one in swarm.tasks("replaced_web"))

    until(lambda: causes(swarm, "kept_web"), PROMISED_S, "status names the service")
    assert "OCI runtime exec failed" in causes(swarm, "kept_web")["Unhealthy"]
    until(is_replaced, PROMISED_S, "the task is replaced")


def test_a_check_that_timed_out_says_so(swarm):
    deploy(swarm, "slow", TIMES_OUT)
    swarm.must("service", "exec", "slow_web", "--", "touch", "/tmp/hang")
    until(lambda: causes(swarm, "slow_web"), PROMISED_S, "status names the service")
    assert "timed out after 2 s" in causes(swarm, "slow_web")["Unhealthy"]


def test_a_server_that_hangs_behind_a_route_is_named_and_keeps_running(swarm):
    deploy(swarm, "hang", HANGS)
    url = f"http://{swarm.address(1)}/cgi-bin/page"

    def is_answered():
        argv = ["curl", "-sf", "--max-time", "2", "-H", "Host: hang.test", url]
        return subprocess.run(argv, capture_output=True, check=False).returncode == 0

    until(is_answered, PROMISED_S, "the route works")
    [task] = swarm.tasks("hang_web")
    swarm.must("service", "exec", "hang_web", "--", "touch", "/tmp/hang")
    until(lambda: not is_answered() and causes(swarm, "hang_web"), PROMISED_S, "status names it")
    assert list(causes(swarm, "hang_web")) == ["NotAnswering"]
    swarm.must("service", "exec", "hang_web", "--", "rm", "/tmp/hang")
    until(lambda: is_answered() and not causes(swarm, "hang_web"), PROMISED_S, "the problem ends")
    assert [one["id"] for one in swarm.tasks("hang_web")] == [task["id"]]
