"""A mount of the engine's socket is replaced with the node's Docker API socket."""

from pathlib import Path

import pytest

from swarmpy.core.auth.pod_security import violations
from swarmpy.runtime.docker.socket_mounts import use_node_socket
from tests.manifest.test_compose_host import engine_body, web

SOCKET = "/run/swarmpy/docker.sock"
LONG = "{type: bind, source: %s, target: /d.sock, read_only: true, bind: {create_host_path: true}}"


def mounts(spec):
    body = engine_body(spec)
    use_node_socket(body, Path(SOCKET))
    assert body["HostConfig"]["Binds"] == []
    return [(m["Source"], m["Target"], m["ReadOnly"]) for m in body["HostConfig"]["Mounts"]]


@pytest.mark.parametrize(
    "source", ["/var/run/docker.sock", "/run/docker.sock", "//var/run//docker.sock"]
)
@pytest.mark.parametrize("volume", ["'%s:/d.sock:ro'", LONG])
def test_the_engines_socket_is_replaced(tmp_path, volume, source):
    spec = web(tmp_path, f"volumes: [{volume % source}]")
    assert mounts(spec) == [(SOCKET, "/d.sock", True)]
    assert ["host path" in text for text in violations(spec, "baseline")] == [True]


@pytest.mark.parametrize(
    "setting", ["x-swarmpy: {docker_socket: engine}", "labels: {swarmpy.docker-socket: engine}"]
)
def test_a_service_can_opt_out(tmp_path, setting):
    spec = web(tmp_path, f"volumes: ['/run/docker.sock:/d.sock'], {setting}")
    assert mounts(spec) == [("/run/docker.sock", "/d.sock", False)]


def test_other_paths_are_unchanged(tmp_path):
    spec = web(tmp_path, "volumes: ['/srv/docker.sock:/var/run/docker.sock']")
    assert mounts(spec) == [("/srv/docker.sock", "/var/run/docker.sock", False)]
