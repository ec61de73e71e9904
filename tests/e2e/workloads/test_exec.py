"""`service exec` and `task exec` with the options of `docker compose exec`."""

import pytest

from tests.e2e.local_swarm import local_swarm

pytestmark = pytest.mark.engine

STACK = """
services:
  app: {image: "swarmpy/hello:1", stop_grace_period: 0s, user: "7", command: sleep 600}
"""


def test_a_command_runs_with_the_given_user_variables_and_directory(monkeypatch):
    monkeypatch.setenv("PASSED", "mine")
    options = ("-u", "root:34", "-e", "A=b=c", "-e", "PASSED", "-e", "UNSET", "-w", "/tmp")
    command = ("sh", "-c", "echo $(id -u) $(id -g) $VERSION $A $PASSED ${UNSET-none} $(pwd)")
    with local_swarm(workers=0) as swarm:
        swarm.must("stack", "deploy", "-c", "-", "e", stdin=STACK)
        for kind, target in (("service", "e_app"), ("task", "e_app.1")):
            printed = swarm.must(kind, "exec", *options, target, *command)
            assert printed.strip() == "0 34 1 b=c mine none /tmp"
        for option, value in (("-u", "nobody"), ("-w", "/nowhere")):
            result = swarm.run("service", "exec", option, value, "e_app", "true")
            assert (result.returncode, result.stdout, result.stderr.count(value)) == (1, "", 1)
