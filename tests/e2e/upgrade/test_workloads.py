"""The pods of release 0.3 survive the upgrade, and then follow Kubernetes' rules."""

import json

import pytest

from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, docker, require_engine
from tests.e2e.loopback import state_directory
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600)]

WAIT_S = 150
WORKLOAD = """
apiVersion: apps/v1
kind: KIND
metadata: {name: NAME}
spec:
  EXTRA
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: swarmpy/hello:1
          command: [sleep, "9999"]
          env:
            - {name: VERSION, value: v1}
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
          readinessProbe:
            exec: {command: [sh, -c, "cat /gate/$VERSION"]}
            periodSeconds: 2
            timeoutSeconds: 30  # on a busy host, an exec takes longer than the default of 1
          volumeMounts: [{name: gate, mountPath: /gate}, {name: info, mountPath: /info}]
      volumes:
        - {name: gate, configMap: {name: gate}}
        - name: info
          downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
"""


def workload(kind, name, extra):
    return WORKLOAD.replace("KIND", kind).replace("NAME", name).replace("EXTRA", extra)


WEB = workload("Deployment", "web", "replicas: 1")
DB = workload("StatefulSet", "db", "updateStrategy: {type: OnDelete}")
STUCK = workload("Deployment", "stuck", "replicas: 2\n  progressDeadlineSeconds: 15")


@pytest.fixture
def swarm():
    require_engine()
    with state_directory() as root:
        started = LocalSwarm(root)
        started.environment |= environment_for(release_tree("0.3.0"))
        try:
            started.bootstrap()
            yield started
        finally:
            started.end()


def containers(swarm):
    """Return the ids and start times of the pods' containers."""
    node = f"label=swarmpy.node={swarm.nodes[0].node_id}"
    found = docker("ps", "-q", "-f", node, "-f", "label=swarmpy.container=main")
    return sorted(docker("inspect", "-f", "{{.Id}}@{{.State.StartedAt}}", *found)) if found else []


def status(swarm, name):
    """Return a workload's numbers of ready and of updated pods, and its conditions' reasons."""
    result = swarm.run("kubectl", "get", name, "-o", "json")
    found = json.loads(result.stdout or "{}").get("status", {})
    reasons = {one["reason"] for one in found.get("conditions", ())}
    return found.get("readyReplicas", 0), found.get("updatedReplicas", 0), reasons


def test_the_upgrade_restarts_no_pod_and_resumes_no_rollout(swarm):
    def kubectl(*args):
        return swarm.must("kubectl", *args)

    def is_paused():
        return "ProgressDeadlineExceeded" in status(swarm, "deploy/stuck")[2]

    kubectl("create", "secret", "generic", "db", "--from-literal=password=one")
    kubectl("create", "configmap", "gate", "--from-literal=v1=open")
    swarm.must("apply", "-f", "-", stdin=f"{WEB}---{DB}---{STUCK}")
    wanted = {"deploy/web": 1, "sts/db": 1, "deploy/stuck": 2}
    until(lambda: {key: status(swarm, key)[0] for key in wanted} == wanted, WAIT_S, "all are ready")
    kubectl("set", "env", "deploy/stuck", "VERSION=v2")
    until(is_paused, WAIT_S, "the release pauses the rollout")
    before, names = containers(swarm), kubectl("get", "pods,replicasets", "-o", "name")
    assert len(before) == 5

    swarm.kill(1)
    del swarm.environment["PYTHONPATH"]
    swarm.start(1)

    until(is_paused, WAIT_S, "the new version serves the API")
    swarm.must("apply", "-f", "-", stdin=f"{WEB}---{DB}")
    kubectl("patch", "secret", "db", "-p", '{"stringData": {"password": "two"}}')
    kubectl("set", "env", "sts/db", "OTHER=1")
    assert (containers(swarm), kubectl("get", "pods,replicasets", "-o", "name")) == (before, names)
    kubectl("patch", "configmap", "gate", "-p", '{"data": {"v2": "open"}}')
    until(lambda: len(containers(swarm)) == 4, WAIT_S, "the ready new pod takes over its slot")
    kubectl("rollout", "status", "deploy/web")
    assert (is_paused(), status(swarm, "deploy/stuck")[:2]) == (True, (2, 1))
    assert set(containers(swarm)) <= set(before)

    assert kubectl("exec", "db-0", "--", "sh", "-c", "echo $PASSWORD $OTHER").split() == ["one"]
    kubectl("delete", "pod", "db-0")
    until(lambda: status(swarm, "sts/db")[:2] == (1, 1), WAIT_S, "the pod is replaced")
    assert kubectl("exec", "db-0", "--", "sh", "-c", "echo $PASSWORD $OTHER").split() == [
        "two",
        "1",
    ]
