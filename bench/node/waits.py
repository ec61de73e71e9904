"""Times `stack deploy` of a server that starts at once, so that only SwarmPy's waits remain."""

import itertools
import json
import os
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from bench.node.systems import IMAGE, System, swarmpy_node
from bench.report import row, title
from tests.release.checkout import environment_for

HEALTH_CHECK = {"test": "wget -qO- http://127.0.0.1/", "interval": "1s", "retries": 60}


def _deploy(node: System, version: int, replicas: int, *, has_health_check: bool) -> float:
    web = {
        "image": IMAGE,
        "init": True,
        "restart": "always",
        "command": ["sh", "-c", "echo ok >/tmp/index.html; exec httpd -f -h /tmp"],
        "environment": {"VERSION": str(version)},
        "ports": ["8080:80"],
        "deploy": {"replicas": replicas},
        **({"healthcheck": HEALTH_CHECK} if has_health_check else {}),
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        json.dump({"services": {"web": web}}, file)
        file.flush()
        flags = ("--quiet", "--resolve-image", "never", "-c", file.name)
        return node.run("stack", "deploy", *flags, "waits").wall_s


def _round(node: System) -> Iterator[tuple[str, float]]:
    """Yield the name and the duration of each kind of deployment."""
    for has_health_check, replicas in itertools.product((False, True), (1, 3)):
        service = f"{'with' if has_health_check else 'no'} health check, replicas: {replicas}"
        for version, kind in enumerate(("first", "update")):
            took_s = _deploy(node, version, replicas, has_health_check=has_health_check)
            yield f"{kind}, {service}", took_s
        node.run("stack", "rm", "--quiet", "waits")


def waits(*, quick: bool, baseline: Path | None = None) -> None:
    """`baseline` is another source tree, which is measured in alternation with this one."""
    versions = {"this tree": {}}
    if baseline:
        versions["baseline"] = environment_for(baseline.resolve())
    times_s: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    loads = []
    for _ in range(1 if quick else 5):
        for version, environment in versions.items():
            with swarmpy_node(environment=environment) as node:
                for name, took_s in _round(node):
                    times_s[name][version].append(took_s)
            loads.append(os.getloadavg()[0])
    title(f"stack deploy: median (range), at a load average of {min(loads):.1f}-{max(loads):.1f}")
    for name, by_version in times_s.items():
        for version, took_s in by_version.items():
            spread = f"{min(took_s):.2f}-{max(took_s):.2f}"
            row(f"{version}: {name}", f"{median(took_s):.2f} s ({spread})")
