"""Starts each project with `docker-compose up` and `swarmpy stack deploy`, on one host each, and
compares what its containers and clients observe.

A file in `projects/` has two YAML documents: a Compose file, and a list of steps.

    - {in: WHERE, run: SCRIPT, prints: TEXT}    repeats a script until it prints the text
    - {in: WHERE, run: SCRIPT}                  runs it once
    - {network: NAME}                           creates an external network
    - {up: {VARIABLE: VALUE}}                   starts or updates the project

WHERE is a service, "@host" or "@client". `prints` holds for both tools, so a script that is broken
under both does not pass. For a known difference, `swarm` is what it prints under SwarmPy, and
`warning` is a part of the warning that the deployment must have printed.
"""

import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.cluster import Cluster, until
from tests.e2e.compose.deployments import ComposeDeployment, Deployment, SwarmDeployment
from tests.e2e.hosts import Host
from tests.e2e.kubernetes.real_clients import tool
from tests.manifest.test_compose_schema import keys_of

PROJECTS = sorted((Path(__file__).parent / "projects").glob("*.yaml"))
OBSERVE_S = 60.0
AFTER_MISMATCH_S = 2.0
"""The timeout once the test has failed, so that it reports the other mismatches soon."""
NOT_COMPARED = {
    "Rejected, or only for Windows": "cpu_count cpu_percent credential_spec isolation models "
    "provider",
    "Needs Docker Engine 29.8": "umask",
    "Needs hardware, or a feature of the kernel or the storage driver": "blkio_config "
    "cgroup_parent cpu_rt_period cpu_rt_runtime gpus mem_swappiness oom_kill_disable storage_opt",
    "Needs BuildKit, a registry or the default Docker socket": "build pull_refresh_after "
    "use_api_socket",
    "docker-compose skips it when it replaces a container": "pre_stop",
}
"""The keys of a service that no project uses, by reason."""


@pytest.fixture(scope="module")
def cluster(make_hosts: Callable[[int], list[Host]]) -> Cluster:
    """The first host is a swarm, and the second is left to docker-compose."""
    tool("SWARMPY_TEST_DOCKER_COMPOSE")
    swarm = Cluster(make_hosts(2))
    swarm.init(swarm.hosts[0])
    until(lambda: swarm.all_ready(swarm.hosts[0]), 60, "the node is ready")
    return swarm


def mismatch(deployment: Deployment, step: Mapping[str, Any], timeout_s: float) -> str:
    """Run a step's script until it prints what is expected. Describe the mismatch otherwise."""
    expected = step["prints"]
    if isinstance(deployment, SwarmDeployment) and "swarm" in step:
        assert step["swarm"] != expected
        expected = step["swarm"]
        if step["warning"] not in deployment.warnings:
            return f"no warning {step['warning']!r} in {deployment.warnings!r}"
    deadline = time.monotonic() + timeout_s
    while (found := deployment.observe(step["in"], step["run"])) != expected:
        if time.monotonic() > deadline:
            return f"in {step['in']}, {step['run']!r} printed {found!r}, not {expected!r}"
        time.sleep(0.5)
    return ""


def mismatches(deployment: Deployment, project: Path) -> list[str]:
    """Run all steps of a project, and remove it."""
    compose_text, steps = project.read_text().split("\n---\n")
    deployment.file.write_text(compose_text)
    found: list[str] = []
    try:
        for step in yaml.safe_load(steps):
            if "up" in step:
                deployment.up(step["up"])
            elif "network" in step:
                deployment.create_network(step["network"])
            elif "prints" not in step:
                deployment.observe(step["in"], step["run"])
            elif text := mismatch(deployment, step, AFTER_MISMATCH_S if found else OBSERVE_S):
                found.append(text)
        if found and isinstance(deployment, SwarmDeployment):
            found.append(deployment.tasks())
    finally:
        deployment.down()
    return found


@pytest.mark.parametrize(
    "project",
    [pytest.param(path, id=path.stem) for path in PROJECTS],
)
def test_a_project_behaves_as_under_docker_compose(cluster: Cluster, project: Path) -> None:
    deployments = {
        "docker-compose": ComposeDeployment(cluster.hosts[1], project.stem),
        "swarmpy": SwarmDeployment(cluster, project.stem),
    }
    with ThreadPoolExecutor() as pool:
        results = {name: pool.submit(mismatches, one, project) for name, one in deployments.items()}
    lines = [f"{name}: {text}" for name, result in results.items() for text in result.result()]
    assert not lines, "\n".join(lines)


def test_the_projects_use_every_key_of_the_specification() -> None:
    files = [next(yaml.safe_load_all(path.read_text())) for path in PROJECTS]
    used = {key for file in files for service in file["services"].values() for key in service}
    unused = keys_of("service", "container_spec", "workload_spec").keys() - used
    assert unused == set(" ".join(NOT_COMPARED.values()).split())
