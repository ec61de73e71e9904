"""Every part of a node uses the same engine, and connects to it directly."""

import json
from http.server import BaseHTTPRequestHandler

import pytest

from swarmpy.cli.commands.access.docker_context import ContextStore
from swarmpy.daemon.settings import Settings, socket_path_of
from swarmpy.errors import EngineUnavailable
from swarmpy.runtime import engine_address
from swarmpy.runtime.docker.client import Engine, engine_version
from swarmpy.runtime.engine_address import DEFAULT_ENGINE
from tests.support.servers.http_server import serve_http


class VersionOnly(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"ApiVersion": "1.44", "Version": "99"}).encode())

    def log_message(self, *_arguments):
        pass


@pytest.mark.parametrize(
    ("stored", "variable", "expected"),
    [
        (None, "", DEFAULT_ENGINE),
        (None, "unix:///b", "unix:///b"),
        ("unix:///a", "unix:///b", "unix:///a"),
        (None, "unix://STATE/docker.sock", DEFAULT_ENGINE),
        ("unix://STATE/docker.sock", "unix://STATE/./docker.sock", DEFAULT_ENGINE),
    ],
)
def test_a_node_never_takes_its_own_api_for_the_engine(
    tmp_path, monkeypatch, stored, variable, expected
):
    monkeypatch.setenv("DOCKER_HOST", variable.replace("STATE", str(tmp_path)))
    settings = Settings(
        state_dir=tmp_path,
        advertise_address="127.0.0.1",
        socket_path=socket_path_of(tmp_path),
        docker_host=stored and stored.replace("STATE", str(tmp_path)),
    )
    assert settings.engine_host == expected


def test_the_docker_clis_context_is_not_followed(tmp_path, monkeypatch):
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setattr(engine_address, "DEFAULT_ENGINE", f"unix://{tmp_path}/engine.sock")
    with serve_http(VersionOnly) as address:
        ContextStore("swarmpy").write(f"tcp://{address}", None, {})
        with pytest.raises(EngineUnavailable, match=r"engine\.sock"):
            engine_version(None)


async def test_an_engine_on_tcp_is_not_reached_through_a_proxy(monkeypatch):
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with serve_http(VersionOnly) as address:
        assert engine_version(f"tcp://{address}") == "docker 99"
        engine = Engine(f"tcp://{address}")
        await engine.check()
        engine.close()
