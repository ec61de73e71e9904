"""The history agrees with the exit code, also between the latest release and today's code."""

import json

import pytest

from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]


def test_the_history_has_the_failure_that_either_client_reports(swarm):
    def deploy(stack, code, seconds="999", **settings):
        web = {"image": "process", "entrypoint": ["sleep", seconds], "deploy": settings}
        argv = ("stack", "deploy", "--resolve-image", "never", "-c", "-", stack)
        file = json.dumps({"services": {"web": web}})
        swarm.swarmpy(1, *argv, stdin=file, code=code, environment=environment, timeout_s=100)
        outcomes = [row["outcome"] for row in swarm.json(1, "stack", "history", stack)]
        return [outcome for outcome in outcomes if outcome != "recorded"][-1]

    swarm.init(1)
    for name, environment in (("new", {}), ("old", environment_for(release_tree(LATEST)))):
        version = swarm.swarmpy(1, "--version", environment=environment).stdout
        assert (LATEST in version) == (name == "old")
        nowhere = {"constraints": ["node.labels.edge == yes"]}
        assert deploy(f"{name}-edge", 3, mode="global", placement=nowhere) == "failed"
        assert deploy(name, 0) == "succeeded"
        swarm.swarmpy(1, "service", "pause", f"{name}_web")
        assert deploy(name, 4, "998") == "failed"
