"""The Docker Engine is upgraded, or keeps returning an error, under a running daemon."""

import json
import re
import sys
import time

import pytest

from swarmpy.core.status.service import OUTAGE_GRACE_MS
from tests.e2e.cluster import until
from tests.e2e.control_plane.test_systemd import DOCKER_UNIT, UNIT, WAIT_S
from tests.e2e.host_updates.site import ENGINE_API, deploy_container, load_images, serves
from tests.e2e.systemd_box import systemd_box

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

AUTHORIZER = """
import http.server, json, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "{}") or {}
        is_denied = os.path.exists("/run/deny") and "/images/" in request.get("RequestUri", "")
        self.send_response(200)
        self.end_headers()
        reply = {"Implements": ["authz"], "Allow": not is_denied, "Msg": "images are off limits"}
        self.wfile.write(json.dumps(reply).encode())
http.server.ThreadingHTTPServer(("127.0.0.1", 9099), Handler).serve_forever()
"""
"""An authorization plugin that denies requests about images while /run/deny exists."""


def start_engine(box, image_file, variable=""):
    unit = DOCKER_UNIT.replace("[Install]", f"Environment={variable}\n[Install]")
    box.write("/etc/systemd/system/docker.service", unit)
    box.run("systemctl", "daemon-reload")
    box.run("systemctl", "restart", "docker")
    version = json.loads(box.run(*ENGINE_API, "docker/version").stdout)
    load_images(box, image_file)
    return version


def problems(box):
    swarm = box.json("status", code=None)["swarm"]
    return {one["reason"]: one["cause"] for one in swarm["problems"]}


def test_the_site_returns_on_an_engine_that_refuses_the_previous_api_version(tmp_path, image_file):
    with systemd_box(tmp_path) as box:
        old = start_engine(box, image_file, "SWARMPY_TEST_ENGINE=system")
        box.swarmpy("init")
        deploy_container(box)
        until(lambda: serves(box), WAIT_S, "the site serves")
        main_pid = box.show(UNIT, "MainPID")

        new = start_engine(box, image_file, "DOCKER_MIN_API_VERSION=1.51")
        if old["ApiVersion"] >= new["MinAPIVersion"]:
            pytest.skip("the system's engine is not older than the one in .tools")
        until(lambda: serves(box), WAIT_S, "the site serves on the new engine")
        deploy_container(box, environment={"RELEASE": "2"})
        assert "EngineError" not in problems(box)
        assert box.show(UNIT, "MainPID") == main_pid


def test_status_names_an_engine_error_while_it_repeats(tmp_path, image_file):
    with systemd_box(tmp_path) as box:
        box.run("systemd-run", sys.executable, "-c", AUTHORIZER)
        box.run("mkdir", "-p", "/etc/docker/plugins")
        box.write("/etc/docker/plugins/policy.spec", "tcp://127.0.0.1:9099")
        box.write("/etc/docker/daemon.json", '{"authorization-plugins": ["policy"]}')
        start_engine(box, image_file)
        box.swarmpy("init")
        deploy_container(box)

        box.run("touch", "/run/deny")
        box.run("sh", "-c", "docker rm -f $(docker ps -q)")
        until(lambda: "EngineError" in problems(box), WAIT_S, "status names the error")
        time.sleep(OUTAGE_GRACE_MS / 1000)  # after which a start counts as slow
        found = problems(box)
        print(box.swarmpy("status", code=None).stdout)
        assert "images are off limits" in found["EngineError"]
        assert "SlowStart" not in found

        box.run("rm", "/run/deny")
        until(lambda: serves(box), WAIT_S, "the site serves again")
        until(lambda: "EngineError" not in problems(box), WAIT_S, "the problem is gone")


def test_the_first_remedy_for_a_stopped_engine_starts_it(tmp_path, image_file):
    with systemd_box(tmp_path) as box:
        start_engine(box, image_file)
        box.swarmpy("init")
        deploy_container(box, volumes=["/data"])
        box.run("systemctl", "stop", "docker")

        def status():
            return box.swarmpy("status", code=None).stdout

        until(lambda: "NodeDown" in status(), 3 * WAIT_S, "the node is down")
        text = status()
        assert "node rm" not in text
        remedy = re.search(r"→ [^;]*; on that host, run: ([^;\n]+)", text)
        assert remedy.start() == text.index("→")
        box.run(*remedy[1].split())
        until(lambda: "NodeDown" not in status() and serves(box), 3 * WAIT_S, "the site serves")
