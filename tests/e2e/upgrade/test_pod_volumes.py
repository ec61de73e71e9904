"""Pods of release 0.1 survive the upgrade, and the data of their subPaths stays where it is."""

import pytest

from swarmpy.kubernetes.machinery.immutable import MIGRATED
from tests.e2e.cluster import until
from tests.e2e.local_swarm import LocalSwarm, docker, require_engine
from tests.e2e.loopback import state_directory
from tests.release.checkout import environment_for, release_tree

pytestmark = [pytest.mark.engine, pytest.mark.timeout(400)]

WAIT_S = 120
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 2002}
      containers:
        - name: main
          image: swarmpy/hello:1
          readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          volumeMounts:
            - {name: state, mountPath: /state, subPath: data}
            - {name: files, mountPath: /files, subPath: uploads}
            - {name: tmp, mountPath: /cache, subPath: cache}
      volumes:
        - {name: files, persistentVolumeClaim: {claimName: files}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


@pytest.fixture
def swarm():
    require_engine()
    with state_directory() as root:
        started = LocalSwarm(root)
        started.environment |= environment_for(release_tree("0.1.0"))
        try:
            started.bootstrap()
            yield started
        finally:
            started.end()


def running(swarm):
    """Return the id, start time and image of the pod's container, or None."""
    node = f"label=swarmpy.node={swarm.nodes[0].node_id}"
    found = docker("ps", "-q", "-f", node, "-f", "label=swarmpy.container=main")
    template = "{{.Id}} {{.State.StartedAt}} {{.Config.Image}}"
    return docker("inspect", "-f", template, found[0])[0].split() if found else None


def test_the_upgrade_and_a_repeated_apply_restart_nothing_and_a_new_pod_finds_its_data(swarm):
    swarm.must("apply", "-f", "-", stdin=MANIFEST)
    until(lambda: running(swarm), WAIT_S, "the release runs the pod")
    before = running(swarm)
    docker("exec", before[0], "sh", "-c", "mkdir /state/data; echo a >/state/a; echo b >/files/b")
    [task] = swarm.rows("service", "ps", "default_db")

    swarm.kill(1)
    del swarm.environment["PYTHONPATH"]
    swarm.start(1)

    def is_migrated():
        return MIGRATED in swarm.run("kubectl", "get", "sts", "db", "-o", "json").stdout

    until(is_migrated, WAIT_S, "the StatefulSet is a stored object")
    swarm.must("apply", "-f", "-", stdin=MANIFEST)
    swarm.must("kubectl", "rollout", "status", "sts/db")
    [same] = swarm.rows("service", "ps", "default_db")
    assert (same["id"], same["desired_state"], running(swarm)) == (task["id"], "running", before)
    assert "state-db-0" in swarm.must("kubectl", "get", "pvc")
    swarm.must("volume", "inspect", "default_db-state-default_db-0")

    swarm.must("apply", "-f", "-", stdin=MANIFEST.replace("hello:1", "hello:2"))
    until(lambda: (running(swarm) or before)[2].endswith(":2"), WAIT_S, "the pod is replaced")
    script = "cat /state/a /files/b; stat -c %g /state/a; echo $POD"
    assert docker("exec", running(swarm)[0], "sh", "-c", script) == ["a", "b", "2002", "db-0"]
