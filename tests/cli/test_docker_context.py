"""`swarmpy docker-context` writes the docker CLI's context store, and keeps what else is in it."""

import json

import pytest

from swarmpy.cli.commands.access.docker_context import create_context
from swarmpy.errors import AlreadyExists, DaemonUnreachable, InvalidInput


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setenv("SWARMPY_HOST", f"unix://{tmp_path}/swarmpy.sock")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "docker"))
    (tmp_path / "docker.sock").touch()
    (tmp_path / "docker").mkdir()
    return tmp_path / "docker"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_use_keeps_the_other_settings(store, encoding):
    (store / "config.json").write_text('{"auths": {"a": {}}}', encoding)
    create_context("shop")
    assert "currentContext" not in (store / "config.json").read_text()
    create_context("shop", use=True)
    config = json.loads((store / "config.json").read_text())
    assert config == {"auths": {"a": {}}, "currentContext": "shop"}
    [metadata] = store.glob("contexts/meta/*/meta.json")
    host = json.loads(metadata.read_text())["Endpoints"]["docker"]["Host"]
    assert host == f"unix://{store.parent}/docker.sock"


def test_a_context_of_another_tool_is_not_replaced(store):
    create_context()
    [metadata] = store.glob("contexts/meta/*/meta.json")
    metadata.write_text('{"Name": "swarmpy", "Metadata": {}}')
    with pytest.raises(AlreadyExists):
        create_context()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"name": "default"}, "invalid context name"),
        ({"name": "../x"}, "invalid context name"),
        ({"account": "ci"}, "expected NAMESPACE:NAME"),
        ({"duration": "1h"}, "only to a remote context"),
        ({"use": True}, "does not contain a JSON object"),
    ],
)
def test_bad_input_writes_nothing(store, arguments, message):
    (store / "config.json").write_text("{")
    with pytest.raises(InvalidInput, match=message):
        create_context(**arguments)
    assert [path.name for path in store.iterdir()] == ["config.json"]


def test_a_missing_socket_is_reported(store):
    (store.parent / "docker.sock").unlink()
    with pytest.raises(DaemonUnreachable, match="no Docker API socket"):
        create_context()
