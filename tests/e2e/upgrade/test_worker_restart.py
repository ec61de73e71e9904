"""A worker keeps its task through restarts while its manager still runs the latest release."""

import contextlib
import json
import os
import tempfile

import pytest

from tests.e2e.command_line import swarmpy
from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = pytest.mark.timeout(300)

SLOW_START = """
import sys, time
if sys.orig_argv[1:3] == ["-m", "swarmpy.daemon"]:
    time.sleep(12)  # twice the time after which a silent node is down
"""


def test_slow_restarts_under_a_released_leader_keep_the_task(tmp_path):
    release = environment_for(release_tree(LATEST))
    (tmp_path / "sitecustomize.py").write_text(SLOW_START)
    with contextlib.ExitStack() as stack:
        root = stack.enter_context(tempfile.TemporaryDirectory())
        host = {"SWARMPY_HOST": f"unix://{root}/1/swarmpy.sock", "SWARMPY_KEY_DIR": f"{root}/keys"}

        def run(*argv, **environment):
            result = swarmpy(argv, {**os.environ, **host, **environment}, timeout_s=120)
            assert result.returncode == 0, result.stderr
            return result.stdout

        def add_node(number, *argv):
            address, state_dir = f"127.0.0.{number}", ("--state-dir", f"{root}/{number}")
            flags = ("--advertise-addr", address, "--listen-addr", address, "--runtime", "process")
            run(*argv, *state_dir, *flags, **release)
            stack.callback(run, "leave", "--force", *state_dir)

        add_node(1, "init")
        add_node(2, "join", "127.0.0.1", "--token", run("token", "create", "--quiet").strip())
        on_worker = ("--constraint", "node.role==worker")
        run("service", "create", "--name", "idle", *on_worker, "none", "sleep", "1000")
        tasks = json.loads(run("service", "ps", "idle", "--format", "json"))
        for _ in ("announced by the release", "announced by today's code"):
            run("restart", "--state-dir", f"{root}/2", PYTHONPATH=str(tmp_path))
            assert json.loads(run("service", "ps", "idle", "--format", "json")) == tasks
        assert "NodeDown" not in run("events")
