"""Runs `docker stack deploy` against a fake engine that records the requests."""

import json
import os
import shutil
import subprocess
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from tests.support.servers.http_server import serve_http

VERSION = "1.41"
PROGRAM = shutil.which("docker")


class _Engine(BaseHTTPRequestHandler):
    """A manager of an empty swarm that accepts every request."""

    created: dict[str, list[dict[str, Any]]]
    """API path -> the objects created there."""
    protocol_version = "HTTP/1.1"

    def do_HEAD(self) -> None:
        self._respond({})

    def do_GET(self) -> None:
        kind, *name = self._path()
        if kind == "info":
            self._respond({"Swarm": {"ControlAvailable": True, "LocalNodeState": "active"}})
        elif name:
            self._respond({"message": f"there is no {name[0]}"}, 404)
        else:
            rows = self.created.get(kind, []) if kind in {"configs", "secrets"} else []
            self._respond([{"ID": item["ID"], "Spec": item} for item in rows])

    def do_POST(self) -> None:
        created = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        rows = self.created.setdefault(self._path()[0], [])
        created["ID"] = f"id{len(rows)}"
        rows.append(created)
        self._respond({"ID": created["ID"], "Id": created["ID"]}, 201)

    def _path(self) -> list[str]:
        return self.path.partition("?")[0].removeprefix(f"/v{VERSION}").split("/")[1:]

    def _respond(self, content: object, status: int = 200) -> None:
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Api-Version", VERSION)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  its own name for it
        """Suppress request logging."""


def services_of_docker(file: Path, stack: str, environment: dict[str, str]) -> list[dict[str, Any]]:
    """Return the services that `docker stack deploy` creates, in the format of the engine's API."""
    assert PROGRAM is not None
    created: dict[str, list[dict[str, Any]]] = {}
    with serve_http(type("Engine", (_Engine,), {"created": created})) as address:
        done = subprocess.run(
            [PROGRAM, "stack", "deploy", "--resolve-image=never", "-c", str(file), stack],
            env={"PATH": os.environ["PATH"], "DOCKER_HOST": f"tcp://{address}"} | environment,
            capture_output=True,
            text=True,
            timeout=30,
            check=False,
        )
    assert done.returncode == 0, done.stderr
    return created["services"]
