"""Services scale up under CPU load and scale down when idle."""

import pytest

from swarmpy import SyncClient
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm

pytestmark = pytest.mark.timeout(400)

CPU_LOAD_SCRIPT = """
import os, sys, time
while True:
    time.sleep(0.08)
    until_s = time.process_time() + 0.02
    while os.path.exists("{busy}") and time.process_time() < until_s:
        pass
"""
COMPOSE = """
services:
  web:
    image: process
    entrypoint: [python3, "{program}"]
    stop_grace_period: 1s
    deploy:
      replicas: 1
      resources: {{reservations: {{cpus: "0.1"}}}}
      update_config: {{monitor: 1s}}
    x-swarmpy:
      autoscale: {{min: 1, max: 2, cpu: 50%, scale_down_window: 0s}}
"""
MANIFEST = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata: {{labels: {{app: db}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: db
          image: process
          command: [python3, "{program}"]
          resources: {{requests: {{cpu: 100m}}}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{name: db}}
spec:
  scaleTargetRef: {{apiVersion: apps/v1, kind: StatefulSet, name: db}}
  minReplicas: 2
  maxReplicas: 3
  metrics:
    - type: Resource
      resource: {{name: cpu, target: {{type: Utilization, averageUtilization: 50}}}}
  behavior: {{scaleDown: {{stabilizationWindowSeconds: 0}}}}
"""
SCALED_S = 120


def test_services_scale_up_to_the_maximum_and_down_to_the_minimum(swarm: LoopbackSwarm) -> None:
    swarm.init(1)
    busy, program = swarm.root / "busy", swarm.root / "works.py"
    program.write_text(CPU_LOAD_SCRIPT.format(busy=busy))
    busy.touch()
    for name, text in (("shop.yaml", COMPOSE), ("db.yaml", MANIFEST)):
        (swarm.root / name).write_text(text.format(program=program))

    def deploy() -> None:
        flags = ("--timeout", "60s")
        swarm.swarmpy(1, "stack", "deploy", "-c", str(swarm.root / "shop.yaml"), "shop", *flags)
        swarm.swarmpy(1, "apply", "-f", str(swarm.root / "db.yaml"), "--wait", *flags)

    def sizes() -> dict[str, int]:
        with SyncClient.connect(swarm.host(1)) as client:
            specs = [row.spec for row in client.services().services]
        return {spec.name: spec.replicated.replicas or spec.stateful.replicas for spec in specs}

    deploy()
    maximum = {"shop_web": 2, "default_db": 3}
    until(lambda: sizes() == maximum, SCALED_S, "both reach their maximum")
    deploy()
    assert sizes() == maximum, "a redeploy keeps the replica counts"
    busy.unlink()
    minimum = {"shop_web": 1, "default_db": 2}
    until(lambda: sizes() == minimum, SCALED_S, "both reach their minimum")
    messages = [one["message"] for one in swarm.json(1, "events") if one["reason"] == "Scaled"]
    assert any("cpu utilization is" in one and "target is 50%" in one for one in messages)
