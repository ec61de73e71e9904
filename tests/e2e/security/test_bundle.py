"""`doctor --bundle` on a real node that runs, is frozen or is down."""

import json
import os
import re
import signal

import pytest

from swarmpy.daemon.lifecycle.processes import listening_pid
from tests.e2e.cluster import until

pytestmark = pytest.mark.timeout(400)

CANARY = "PlantedCanary"


def test_a_bundle_is_written_in_every_state_and_has_no_secret(swarm, tmp_path):
    swarm.environment |= {"SWARMPY_LOG": "debug", "PASSWORD": CANARY}
    local = ("--state-dir", str(swarm.dir(1)))
    output = swarm.swarmpy(1, "init", "--autolock", *swarm.flags(1)).stdout
    token = swarm.swarmpy(1, "token", "create", "-q").stdout.strip()
    planted = [CANARY, token[-20:], re.search(r"SWMKEY-1-(\w+)", output)[1], "PRIVATE KEY"]
    swarm.deploy(1, CANARY)
    swarm.swarmpy(1, "node", "update", "--label-add", f"name={CANARY}", "n1")
    swarm.swarmpy(1, "service", "create", "-d", "--name", "bad", "process", f"/{CANARY}")
    until(lambda: CANARY in str(swarm.json(1, "events")), 60, "an event quotes the command")
    assert CANARY in swarm.swarmpy(1, "daemon", "logs", *local).stdout

    def bundle(name):
        path = tmp_path / name
        swarm.swarmpy(1, "doctor", "--bundle", str(path), *local, timeout_s=120)
        assert path.stat().st_mode & 0o777 == 0o600
        assert [one for one in planted if one in path.read_text()] == []
        parts = json.loads(path.read_text())
        assert parts["settings"]["advertise_address"] == swarm.address(1)
        assert "node_started" in str(parts["log"])
        return parts, str(parts["log"]).count("Current thread")

    parts, dumps = bundle("running")
    assert (dumps, len(parts["nodes"]), parts["status"]["node"]["state"]) == (1, 1, "ready")
    assert "TaskFailed" in str(parts["events"])
    assert "127.0.0.1" in str(parts["ip address"])
    os.kill(listening_pid(swarm.dir(1) / "swarmpy.sock"), signal.SIGSTOP)
    assert bundle("frozen")[1] > dumps
    swarm.swarmpy(1, "stop", *local)
    assert bundle("down")[0]["status"]["node"]["state"] == "stopped"
