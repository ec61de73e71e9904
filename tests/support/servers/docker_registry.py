"""Runs Debian's docker-registry server on loopback."""

import contextlib
import json
import shutil
import socket
import subprocess

import pytest

from tests.e2e.cluster import until

HTPASSWD = "me:$2b$04$GGi9WZAb41eirGJCMvpphuGmIFYDC6f.rhvI/NPL3FwX9lpU/fcqi\n"
"""The user "me" with the password "hush-4711"."""


@contextlib.contextmanager
def docker_registry(directory, *, login=False, token=None, tls=None):
    """Run a registry and yield its address and process. With `login` it requires HTPASSWD.

    `token` and `tls` are those sections of its configuration.
    """
    if shutil.which("docker-registry") is None:
        pytest.skip("docker-registry is not installed: run scripts/test --ci as root")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    settings = {
        "version": 0.1,
        "http": {"addr": f"127.0.0.1:{port}"},
        "storage": {"filesystem": {"rootdirectory": f"{directory}/data"}},
    }
    if login:
        (directory / "htpasswd").write_text(HTPASSWD)
        settings["auth"] = {"htpasswd": {"realm": "test", "path": f"{directory}/htpasswd"}}
    if token:
        settings["auth"] = {"token": token}
    if tls:
        settings["http"]["tls"] = tls
    config = directory / "registry.yml"
    config.write_text(json.dumps(settings))

    def listens():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    argv = ["docker-registry", "serve", str(config)]
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            until(listens, 60, "the registry listens")
            yield f"127.0.0.1:{port}", process
        finally:
            process.kill()
