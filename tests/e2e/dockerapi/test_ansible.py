"""The integration targets of Ansible's community.docker collection, against a manager.

With SWARMPY_TEST_REAL_SWARM=1 they run against a real Docker Swarm, to compare a failure.
"""

import os
from pathlib import Path

import pytest

from tests.e2e.dockerapi.ansible_targets import IMAGES, Target
from tests.e2e.dockerapi.real_swarm import DockerHttp, real_swarm
from tests.e2e.local_swarm import ENGINE, local_swarm
from tests.e2e.loopback import state_directory
from tests.support.servers.registry import Registry, serving

TIMEOUT_S = 900

pytestmark = [pytest.mark.engine, pytest.mark.timeout(TIMEOUT_S + 120)]

SERVICE_FILES = (
    "configs", "logging", "mounts", "networks", "options", "placement", "resources",
    "restart_config", "rollback_config", "secrets", "update_config",
)  # fmt: skip
NAMES = (
    "docker_stack",
    "docker_swarm_service/misc",
    "docker_config",
    "docker_node",
    "docker_node_info",
    "docker_secret",
    "docker_stack_info",
    "docker_stack_task_info",
    "docker_swarm_service_info",
    *(f"docker_swarm_service/{name}" for name in SERVICE_FILES),
)


def add_images(http):
    """The targets run `sleep`, which ignores SIGTERM as PID 1. These images stop at once."""
    for number, image in enumerate(IMAGES, 1):
        _, created = http("POST", "/containers/create", {"Image": f"swarmpy/hello:{number}"})
        changes = "STOPSIGNAL SIGKILL"
        status, body = http("POST", "/commit", container=created["Id"], repo=image, changes=changes)
        assert status == 201, body
        http("DELETE", f"/containers/{created['Id']}")


@pytest.fixture(scope="module")
def sockets():
    if os.environ.get("SWARMPY_TEST_REAL_SWARM"):
        with real_swarm(isolated=False) as manager:
            add_images(DockerHttp(manager))
            yield manager, None
        return
    with local_swarm(workers=0) as swarm:
        engine = Path(ENGINE.removeprefix("unix://"))
        add_images(DockerHttp(engine))
        yield swarm.dir(1) / "docker.sock", engine
        for image in IMAGES:
            DockerHttp(engine)("DELETE", f"/images/{image}", force=1)


@pytest.fixture(scope="module")
def pushed_image(sockets):
    registry = Registry()
    registry.put("ansible", "1", DockerHttp(sockets[0]).get(f"/images/{IMAGES[0]}/get"))
    with serving(registry) as address:
        yield f"{address}/ansible:1"


def reset(http):
    """Undo what a target expects to disappear when it leaves the swarm."""
    for kind in ("services", "configs", "secrets"):
        for row in http.get(f"/{kind}"):
            http("DELETE", f"/{kind}/{row['ID']}")
    for row in http.get("/networks", filters={"driver": ["overlay"]}):
        http("DELETE", f"/networks/{row['Id']}")
    [node] = http.get("/nodes")
    spec = {"Role": "manager", "Availability": "active"}
    http("POST", f"/nodes/{node['ID']}/update", spec, version=node["Version"]["Index"])


@pytest.mark.parametrize("name", NAMES)
def test_the_target_passes(sockets, pushed_image, name):
    manager, engine = sockets
    with state_directory() as directory:
        try:
            failures = Target(name, directory, pushed_image, manager, engine).run(TIMEOUT_S)
        finally:
            if engine:
                reset(DockerHttp(manager))
    assert not failures, "\n".join(failures)
