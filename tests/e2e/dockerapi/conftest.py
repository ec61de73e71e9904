import pytest

from tests.e2e.dockerapi.docker_cli import IMAGE
from tests.e2e.local_swarm import docker as engine
from tests.e2e.local_swarm import require_engine


@pytest.fixture(scope="module")
def container():
    """The id of a running standalone container."""
    require_engine()
    [container_id] = engine("run", "-d", IMAGE)
    yield container_id
    engine("rm", "-f", container_id)
