"""The loader produces the same services as `docker stack deploy`, field by field."""

from pathlib import Path

import pytest

from swarmpy.manifest.load import load_stack
from swarmpy.pb.specs_pb2 import ServiceSpec
from tests.manifest.docker_service import service_of
from tests.manifest.docker_stack import PROGRAM, services_of_docker

FILE = Path(__file__).parent / "docker-stack.yaml"
ENVIRONMENT = {"TAG": "3", "TOKEN": "t"}


def plain(spec: ServiceSpec) -> ServiceSpec:
    """Return a service with its lists sorted and its defaults filled in."""
    (container,) = spec.task.containers
    container.name = ""
    for file in (*container.configs, *container.secrets):
        file.mode = file.mode or 0o444
    container.host.SetInParent()
    spec.task.placement.SetInParent()
    for network in spec.task.networks:
        names = {*network.aliases, spec.name.partition("_")[2]}
        network.aliases[:] = sorted(names)
    for rows in (
        *(container.configs, container.host.ulimits),
        *(spec.task.networks, spec.endpoint.ports),
    ):
        rows.sort(key=str)
    return spec


@pytest.mark.slow
@pytest.mark.skipif(PROGRAM is None, reason="no docker program: apt-get install docker.io")
def test_services_equal_those_of_docker_stack_deploy() -> None:
    said = services_of_docker(FILE, "shop", ENVIRONMENT)
    theirs = {one["Name"]: plain(service_of(one)) for one in said}
    for spec in theirs.values():
        spec.replace_unhealthy.SetInParent()  # only Docker Swarm replaces such tasks at once
    ours = load_stack([FILE], name="shop", environment=ENVIRONMENT).spec.services
    assert {one.name: plain(one) for one in ours} == theirs
