"""The remedies for a config or secret that a service cannot use, followed as they are printed."""

import json
import re

import pytest

from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=0) as started:
        yield started


def deploy(swarm, directory, name, script, **keys):
    app = {
        "image": "swarmpy/hello:1",
        "restart": "always",
        "entrypoint": ["sh", "-ec", f"{script}; exec sleep 999"],
        "healthcheck": {"disable": True},
        "stop_grace_period": "1s",
        **keys,
    }
    project = {"services": {"app": app}, "configs": {"settings": {"content": "port=PORT"}}}
    path = directory / "compose.yaml"
    path.write_text(json.dumps(project))
    return swarm.run("stack", "deploy", "-c", str(path), name, "--timeout", "60s")


def test_a_task_that_edits_its_config_gets_a_remedy_that_works(swarm, tmp_path):
    script = "sed -i s/PORT/8080/ /etc/app.conf; grep port=8080 /etc/app.conf"
    entry = {"source": "settings", "target": "/etc/app.conf"}
    failed = deploy(swarm, tmp_path, "edit", script, configs=[entry])
    assert failed.returncode
    remedy = re.search(r"target to (\S+), .*: (cp .*) \[ReadOnlyFileWritten\]", failed.stderr)
    assert remedy, failed.stderr
    entry["target"] = remedy[1]
    fixed = deploy(swarm, tmp_path, "edit", f"{remedy[2]}; {script}", configs=[entry])
    assert fixed.returncode == 0, fixed.stderr


def test_a_user_can_read_its_config_once_the_warning_is_gone(swarm, tmp_path):
    entry = {"source": "settings", "mode": "0400"}
    failed = deploy(swarm, tmp_path, "read", "cat /settings", user="1005", configs=[entry])
    assert failed.returncode
    assert "FileUnreadable" in failed.stderr
    entry["uid"] = "1005"
    fixed = deploy(swarm, tmp_path, "read", "cat /settings", user="1005", configs=[entry])
    assert fixed.returncode == 0, fixed.stderr
    assert "FileUnreadable" not in fixed.stderr
