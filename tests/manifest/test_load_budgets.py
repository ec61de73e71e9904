"""Budgets of executed lines for loading a Compose service and a Deployment.

Each budget has about 10 % of headroom. Raising one takes a reason in the commit.
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from swarmpy.kubernetes.update.manifest import read_manifests
from swarmpy.manifest.load import load_stack
from tests.support.operation_count import counting_lines

COMPOSE_SERVICE_LINES = 5000
DEPLOYMENT_LINES = 6000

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


@pytest.mark.parametrize("others", [2, 40])
@pytest.mark.parametrize(
    ("load", "budget"),
    [(load_services, COMPOSE_SERVICE_LINES), (load_deployments, DEPLOYMENT_LINES)],
    ids=["compose", "deployment"],
)
def test_loading_one_more_object_stays_within_its_budget(
    load: Callable[[Path, int], int], budget: int, others: int, tmp_path: Path
) -> None:
    load(tmp_path, others)  # fills the caches
    with counting_lines() as without:
        assert load(tmp_path, others) == others
    with counting_lines() as lines:
        assert load(tmp_path, others + 1) == others + 1
    added = lines - without
    assert 0 < added.total() <= budget, added.most_common(8)
