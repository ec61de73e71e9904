from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from swarmpy.client.client import Client
from tests.client.served import Endpoint, ServedSwarm, served


@pytest.fixture
def swarm() -> Iterator[ServedSwarm]:
    with served() as swarm:
        yield swarm


@pytest.fixture
def endpoint(swarm: ServedSwarm, tmp_path: Path) -> Iterator[Endpoint]:
    with swarm.listening(tmp_path / "s.sock") as endpoint:
        yield endpoint


@pytest.fixture
async def client(endpoint: Endpoint) -> AsyncIterator[Client]:
    async with await Client.connect(endpoint.address) as client:
        yield client


@pytest.fixture
def no_contexts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give the test its own file of contexts, and return its path."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return tmp_path / "config/swarmpy/contexts.json"
