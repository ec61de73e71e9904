"""A real one-node Docker Swarm to compare with, and a plain HTTP client for Docker sockets."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from tests.e2e.loopback import state_directory
from tests.e2e.paths import REPO_ROOT


class DockerHttp:
    """Calling it returns the status and the body, which is parsed if it is JSON."""

    def __init__(self, path: Path, version: str = "1.41") -> None:
        self.path = path
        self.version = version

    def __call__(self, method: str, path: str, body: Any = None, **query: Any) -> tuple[int, Any]:
        texts = {k: json.dumps(v) if isinstance(v, dict) else v for k, v in query.items()}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(90)
            connection.sock.connect(str(self.path))
            target = f"/v{self.version}{path}?{urlencode(texts)}"
            connection.request(method, target, data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            content = response.read()
        is_json = content and response.getheader("Content-Type") == "application/json"
        return response.status, json.loads(content) if is_json else content

    def get(self, path: str, **query: Any) -> Any:
        status, body = self("GET", path, **query)
        assert status == 200, body
        return body


@contextlib.contextmanager
def real_swarm(*, isolated: bool = True) -> Iterator[Path]:
    """Yield the socket of a manager with the demo images.

    It has its own network namespace if `isolated`. Otherwise a SwarmPy node can use its engine.
    """
    scripts = REPO_ROOT / "scripts"
    with state_directory() as root:
        path = root / "docker.sock"
        environment = {
            **os.environ,
            "SWARMPY_ENGINE_ROOT": str(root),
            "SWARMPY_ENGINE_BRIDGE": "realswarm0",
            "SWARMPY_ENGINE_ADDRESS": "10.97.0.1/24",
            "DOCKER_HOST": f"unix://{path}",
            "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE": "1",
        }

        def run(*argv: object, check: bool = True) -> None:
            subprocess.run(list(map(str, argv)), env=environment, check=check, timeout=120)

        try:
            start = 'PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && exec "$0" start'
            run(*(["unshare", "--net"] if isolated else []), "sh", "-c", start, scripts / "engine")
            run(scripts / "demo-image")
            body = {"ListenAddr": "127.0.0.1:2377", "AdvertiseAddr": "127.0.0.1"}
            status, response = DockerHttp(path)("POST", "/swarm/init", body)
            assert status == 200, response
            yield path
        finally:
            with contextlib.suppress(OSError):
                DockerHttp(path)("POST", "/swarm/leave", force=1)
            run(scripts / "engine", "stop", check=False)
