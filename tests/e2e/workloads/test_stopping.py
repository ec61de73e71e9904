"""Tasks across an engine restart and `swarmpy leave`, on a host with its own engine."""

import pytest

from tests.e2e.cluster import Cluster, until

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

TIMEOUT_S = 120
RESTARTED = """
x-exits-0: &exits-0
  image: swarmpy/hello:1
  entrypoint: [sh, -c, "trap 'exit 0' TERM; while :; do sleep 1 & wait; done"]
services:
  worker: {<<: *exits-0, deploy: {restart_policy: {condition: on-failure}}}
  job: {<<: *exits-0, deploy: {mode: replicated-job, restart_policy: {condition: on-failure}}}
  done: {image: "swarmpy/hello:1", entrypoint: ["true"], deploy: {mode: replicated-job}}
"""
SLOW = """
services:
  db:
    image: swarmpy/hello:1
    stop_signal: SIGUSR1
    stop_grace_period: 60s
    volumes: ["{out}:/out"]
    entrypoint:
      - sh
      - -c
      - trap 'sleep 11; echo >/out/db; exit' USR1; echo >/out/up; while :; do sleep 1 & wait; done
"""
POD = """
apiVersion: v1
kind: Pod
metadata: {{name: hooked}}
spec:
  volumes: [{{name: out, hostPath: {{path: "{out}"}}}}]
  containers:
    - name: main
      image: swarmpy/hello:1
      volumeMounts: [{{name: out, mountPath: /out}}]
      lifecycle: {{preStop: {{exec: {{command: [touch, /out/hook]}}}}}}
"""


@pytest.fixture(scope="module")
def cluster(make_hosts):
    [host] = hosts = make_hosts(1)
    host.stop_engine()
    host.start_engine(TIMEOUT_S, live_restore=False)
    new_cluster = Cluster(hosts)
    new_cluster.init(host)
    return new_cluster


def test_an_engine_restart_is_not_a_completion(cluster, tmp_path):
    [host] = cluster.hosts
    (tmp_path / "stack.yml").write_text(RESTARTED)
    cluster.swarmpy(host, "stack", "deploy", "-c", str(tmp_path / "stack.yml"), "--detach", "s")

    def states():
        rows = (cluster.json(host, "service", "ps", f"s_{n}") for n in ("worker", "job", "done"))
        return [{task["id"]: task["status"]["state"] for task in tasks} for tasks in rows]

    def summary():
        return [sorted(tasks.values()) for tasks in states()]

    def running_workers():
        return host.docker("ps", "-q", "--filter", "name=s_worker").split()

    until(lambda: summary() == [["running"], ["running"], ["complete"]], TIMEOUT_S, "they run")
    [container] = running_workers()
    worker, job, done = states()
    host.stop_engine()
    host.start_engine(TIMEOUT_S, live_restore=False)

    def is_job_replaced():
        now = states()[1]
        return any(state == "running" and task_id not in job for task_id, state in now.items())

    until(is_job_replaced, TIMEOUT_S, "the job runs again")
    until(lambda: running_workers() == [container], TIMEOUT_S, "the service runs again")
    until(lambda: states()[0] == worker, TIMEOUT_S, "the service has kept its task")
    assert states()[2] == done


def test_leave_uses_stop_signals_grace_periods_and_hooks(cluster, tmp_path):
    [host], out = cluster.hosts, tmp_path / "out"
    out.mkdir()
    (tmp_path / "stack.yml").write_text(SLOW.format(out=out))
    (tmp_path / "pod.yml").write_text(POD.format(out=out))
    cluster.swarmpy(host, "stack", "deploy", "-c", str(tmp_path / "stack.yml"), "slow")
    cluster.swarmpy(host, "apply", "-f", str(tmp_path / "pod.yml"))
    until((out / "up").exists, TIMEOUT_S, "the signal handler is installed")
    until(lambda: cluster.running_on(host, "default_hooked"), TIMEOUT_S, "the pod runs")
    cluster.swarmpy(host, "leave", "--force", "--state-dir", str(cluster.state_dir(host)))
    assert sorted(path.name for path in out.iterdir()) == ["db", "hook", "up"]
    assert host.docker("ps", "-aq") == ""
