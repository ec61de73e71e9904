"""The cost of loading a service or a Deployment does not grow with the size of its file."""

from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from swarmpy.kubernetes.update.manifest import read_manifests
from swarmpy.manifest.load import load_stack
from tests.support.operation_count import assert_same_cost, counting_lines

COMPOSE_SERVICE = """
  web{n}:
    image: shop/web:3
    ports: ["80"]
    environment: {{COLOUR: blue}}
    deploy:
      replicas: 3
      resources: {{reservations: {{cpus: "0.1", memory: 64m}}}}
"""
DEPLOYMENT = """
---
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web{n}}}
spec:
  replicas: 3
  selector: {{matchLabels: {{app: web{n}}}}}
  template:
    metadata: {{labels: {{app: web{n}}}}}
    spec:
      containers:
        - name: web
          image: shop/web:3
          ports: [{{containerPort: 80}}]
          env: [{{name: COLOUR, value: blue}}]
          resources: {{requests: {{cpu: 100m, memory: 64Mi}}}}
"""


def load_services(directory: Path, count: int) -> int:
    path = directory / "compose.yaml"
    path.write_text("services:" + "".join(COMPOSE_SERVICE.format(n=n) for n in range(count)))
    return len(load_stack([path], name="shop", environment={}).spec.services)


def load_deployments(_directory: Path, count: int) -> int:
    text = "".join(DEPLOYMENT.format(n=n) for n in range(count))
    return len(read_manifests([("web.yaml", text)]).documents)


@pytest.mark.parametrize("load", [load_services, load_deployments])
def test_loading_one_more_object(load: Callable[[Path, int], int], tmp_path: Path) -> None:
    def cost(count: int) -> Counter[str]:
        with counting_lines() as lines:
            assert load(tmp_path, count) == count
        return lines

    load(tmp_path, 41)  # fills the caches
    assert_same_cost(cost(3) - cost(2), cost(41) - cost(40))
