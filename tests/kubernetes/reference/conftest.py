"""Fixtures with both servers, which start once per pytest process.

All tests share them, so a test works in its own `namespace`, and removes what it adds outside it.
"""

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.kubernetes.real_clients import tool
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm
from tests.kubernetes.reference.client import Server, Servers, manifest
from tests.kubernetes.reference.sequences import DEFINITIONS, GROUP, definition
from tests.kubernetes.reference.servers import reference_server, start_manager

_NUMBERS = itertools.count(1)


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.long if "reference" in item.fixturenames else pytest.mark.slow)


@pytest.fixture(scope="session")
def reference() -> Iterator[Server]:
    with reference_server(Path(tool("SWARMPY_TEST_KUBE_APISERVER")).parent) as server:
        yield server


@pytest.fixture(scope="session")
def swarm() -> Iterator[LoopbackSwarm]:
    """The swarm behind `servers.swarmpy`, for commands: `swarm.swarmpy(1, "status")`."""
    with loopback_swarm() as one:
        yield one


@pytest.fixture(scope="session")
def servers(reference: Server, swarm: LoopbackSwarm) -> Servers:
    return Servers(reference, start_manager(swarm))


@pytest.fixture
def namespace(servers: Servers) -> Iterator[str]:
    """The name of a new namespace on both servers."""
    name = f"test-{next(_NUMBERS)}"
    servers.must("POST", "/api/v1/namespaces", manifest("v1", "Namespace", name))
    yield name
    for server in servers:
        server("DELETE", f"/api/v1/namespaces/{name}")


@pytest.fixture(scope="session")
def gadgets(servers: Servers) -> None:
    """Define the custom kind Gadget on both servers."""
    servers.must("POST", DEFINITIONS, definition())
    until(
        lambda: (
            f"apis/{GROUP}/v1" in servers.reference.must("GET", "/openapi/v3")["paths"]
            and servers.reference("GET", f"/apis/{GROUP}/v1/gadgets").ok
        ),
        60,
        "kube-apiserver serves the kind",
    )
