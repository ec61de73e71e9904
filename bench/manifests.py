"""Measures loading 1,000 services from a Compose file and from Kubernetes manifests.

    .venv/bin/python bench/manifests.py      prints CPU milliseconds, the best of ROUNDS

Loading covers YAML parsing with source positions, building specs and validation. The baseline is
PyYAML's pure-Python `safe_load_all` on the same text.
"""

import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import yaml

from swarmpy.kubernetes.update.manifest import read_manifests
from swarmpy.manifest.load import load_stack

SERVICES = 1000
ROUNDS = 5

COMPOSE = """
  web{n}:
    image: shop/web:3
    ports: ["80"]
    environment: {{COLOUR: blue}}
    deploy:
      replicas: 3
      resources: {{reservations: {{cpus: "0.1", memory: 64m}}}}
"""
KUBERNETES = """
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
---
apiVersion: v1
kind: Service
metadata: {{name: web{n}}}
spec:
  selector: {{app: web{n}}}
  ports: [{{port: 80}}]
---
"""


def best_ms(work: Callable[[], object]) -> float:
    """Return the CPU time of the quickest round."""
    took = []
    for _ in range(ROUNDS):
        began = time.process_time()
        work()
        took.append(time.process_time() - began)
    return min(took) * 1000


def read_compose(path: Path) -> None:
    load_stack([path], name="shop", environment={})


def read_kubernetes(path: Path) -> None:
    read_manifests([(path.name, path.read_text())])


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        for name, header, one, read in (
            ("compose", "services:", COMPOSE, read_compose),
            ("kubernetes", "", KUBERNETES, read_kubernetes),
        ):
            path = Path(directory) / f"{name}.yaml"
            path.write_text(header + "".join(one.format(n=n) for n in range(SERVICES)))
            ours = best_ms(lambda read=read, path=path: read(path))  # type: ignore[misc]
            plain = best_ms(lambda path=path: list(yaml.safe_load_all(path.read_text())))  # type: ignore[misc]
            print(f"{name:11} {ours:5.0f} ms   PyYAML {plain:5.0f} ms   {ours / plain:.2f}x")


if __name__ == "__main__":
    main()
