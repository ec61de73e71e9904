from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from swarmpy.cli.main import app
from swarmpy.pb.specs_pb2 import ServiceSpec
from tests.client.served import Endpoint, ServedSwarm, served
from tests.support.fakes.dns import use_records

Run = Callable[..., Any]


@pytest.fixture(autouse=True)
def empty_working_directory(tmp_path_factory, monkeypatch) -> None:
    """In this project's checkout, a deployment would run Git on its history and its changes."""
    monkeypatch.chdir(tmp_path_factory.mktemp("cwd"))


@pytest.fixture
def swarm() -> Iterator[ServedSwarm]:
    with served() as swarm:
        yield swarm


@pytest.fixture
def endpoint(swarm: ServedSwarm, tmp_path: Path) -> Iterator[Endpoint]:
    with swarm.listening(tmp_path / "s.sock") as endpoint:
        yield endpoint


@pytest.fixture
def run(endpoint: Endpoint, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs `swarmpy` with the given arguments against `swarm`."""
    monkeypatch.setenv("SWARMPY_HOST", endpoint.address)
    use_records(monkeypatch, {})
    monkeypatch.delenv("SWARMPY_DEBUG", raising=False)
    return lambda *words, stdin=None: CliRunner().invoke(app, list(words), input=stdin)


def only_spec(swarm: ServedSwarm) -> ServiceSpec:
    return swarm.only("services").spec


def create_objects(run: Run, **names: str) -> None:
    """Create objects for a service to refer to: `create_objects(run, secret="key other")`."""
    for kind, listed in names.items():
        for name in listed.split():
            file = [] if kind == "network" else ["-"]
            assert run(kind, "create", name, *file, stdin="content").exit_code == 0
