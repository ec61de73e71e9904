"""The last lines of a crash are found after many deployments and a restart of the daemon."""

import pytest

from swarmpy import SyncClient
from swarmpy.manifest.load import load_stack
from tests.e2e.cluster import until
from tests.e2e.local_swarm import local_swarm

pytestmark = [pytest.mark.engine, pytest.mark.long, pytest.mark.timeout(900)]

SOON_S = 120.0
STACK = """
services:
  {name}:
    image: swarmpy/hello:1
    pull_policy: never
    entrypoint: [sh, -c, "{script}"]
    stop_grace_period: 0s
    network_mode: none
    logging: {{driver: {driver}}}
    deploy:
      update_config: {{monitor: 100ms}}
      restart_policy: {{delay: 1h}}
      placement: {{constraints: [node.role == {role}]}}
"""
JOBS = """
services:
  web:
    image: swarmpy/hello:1
    pull_policy: never
    entrypoint: [sh, -c]
    command: [exec sleep 3600]
    stop_grace_period: 0s
    network_mode: none
  nightly:
    image: swarmpy/hello:1
    pull_policy: never
    entrypoint: [echo, cron run]
    network_mode: none
    x-cron: "@yearly"
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: crashing}
spec:
  terminationGracePeriodSeconds: 0
  volumes: [{name: runs, emptyDir: {}}]
  containers:
    - name: main
      image: swarmpy/hello:1
      imagePullPolicy: Never
      command: [sh, -c, "echo >>/runs/all; echo run `wc -l </runs/all`; exit 1"]
      volumeMounts: [{name: runs, mountPath: /runs}]
"""


def test_the_last_lines_of_a_crash_outlive_their_container(tmp_path):
    file = tmp_path / "stack.yaml"
    with local_swarm(workers=1) as swarm, SyncClient.connect(swarm.host(1)) as client:
        worker = swarm.nodes[1]
        retained = worker.state_dir / "retained-logs"

        def deploy(script, *, name="web", role="worker", driver="json-file"):
            file.write_text(STACK.format(name=name, script=script, role=role, driver=driver))
            client.deploy(load_stack([file], name="shop", environment={}).spec)

        def serve(text, **options):
            deploy(f"echo {text}; exec sleep 3600", **options)
            client.wait_done(stack="shop", timeout_s=SOON_S, steady_s=0)

        def lines(*flags):
            return swarm.must("stack", "logs", "shop", "--raw", *flags).splitlines()

        deploy("echo started; sleep 1; echo panic at night >&2; exit 1")
        until(lambda: "panic at night" in lines(), SOON_S, "it has crashed")
        for version in range(20):
            serve(f"version {version}", driver=("json-file", "local")[version % 2])
        until(lambda: "panic at night" not in lines(), SOON_S, "its container is removed")
        swarm.kill(2)
        swarm.start(2)
        swarm.until_all_ready()
        until(lambda: "version 19" in swarm.run("stack", "logs", "shop").stdout, SOON_S, "it is up")

        versions = [f"version {version}" for version in range(20)]
        assert lines("--since", "1h") == ["started", "panic at night", *versions]
        found = swarm.must(
            "service", "logs", "shop_web", "--since", "1h", "--grep", "panic", "--raw"
        )
        assert found == "panic at night\n"
        assert lines("--since", "1h", "--grep", "n 1", "--tail", "2") == versions[-2:]

        # A deployment drops the service, and the worker no longer has any task of the stack.
        serve("moved", name="api", role="manager")
        until(lambda: not worker.containers(ended=True), SOON_S, "the worker has no container")
        named = swarm.must("stack", "logs", "shop", "web", "--since", "1h", "--grep", "panic")
        assert named.startswith("shop_web.1@")
        assert lines("--since", "1h")[-2:] == ["version 19", "moved"]

        # The stack is removed and deployed again while the worker is down.
        swarm.kill(2)
        assert (
            "has retained are missing" in swarm.run("stack", "logs", "shop", "--since", "1h").stderr
        )
        client.remove_stack("shop")
        until(lambda: not client.stacks(), SOON_S, "the stack is gone")
        serve("again", name="api", role="manager")
        assert list(retained.iterdir())
        swarm.start(2)
        until(lambda: not list(retained.iterdir()), SOON_S, "the worker has deleted the logs")
        assert lines("--since", "1h") == ["again"]


def test_the_logs_of_cron_runs_and_one_off_tasks_are_retained(tmp_path):
    file = tmp_path / "stack.yaml"
    file.write_text(JOBS)
    with local_swarm(workers=0) as swarm, SyncClient.connect(swarm.host(1)) as client:
        client.deploy(load_stack([file], name="shop", environment={}).spec)

        def lines(*argv):
            return swarm.must(*argv, "--raw", "--since", "1h").splitlines()

        swarm.must("service", "run", "shop_web", "echo one-off")
        swarm.must("cronjob", "run", "shop_nightly")
        until(lambda: "cron run" in lines("stack", "logs", "shop"), SOON_S, "the job has run")

        def only_web_remains():
            client.prune()
            return len(swarm.nodes[0].containers(ended=True)) == 1

        until(only_web_remains, SOON_S, "the other containers are removed")
        assert lines("stack", "logs", "shop") == ["one-off", "cron run"]
        assert lines("service", "logs", "shop_web") == ["one-off"]
        assert lines("service", "logs", "shop_nightly") == ["cron run"]
        assert swarm.must("stack", "logs", "shop") == ""


def test_the_first_run_of_a_restarting_pod_is_retained(tmp_path):
    file = tmp_path / "pod.yaml"
    file.write_text(POD)
    with local_swarm(workers=0) as swarm:
        swarm.must("kubectl", "apply", "-f", str(file))

        def lines(*flags):
            return swarm.run("stack", "logs", "default", "--raw", *flags).stdout.splitlines()

        until(lambda: "run 3" in lines(), 2 * SOON_S, "it has restarted twice")
        assert "run 1" not in lines()
        assert lines("--since", "1h")[:3] == ["run 1", "run 2", "run 3"]
