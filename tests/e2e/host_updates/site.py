"""A small site on a host with systemd, and the clients that check it."""

import contextlib
import json
import subprocess
import sys

from tests.e2e.control_plane.test_systemd import SERVER, STACK, WAIT_S
from tests.e2e.paths import REPO_ROOT
from tests.e2e.systemd_box import ADDRESS

ENGINE_API = ("curl", "-sf", "--unix-socket", "/run/docker.sock")
"""The system's `docker` command can be too old for the engine."""
WEB = {
    "image": "swarmpy/hello:1",
    "ports": ["8080:80"],
    "restart": "always",
    "stop_grace_period": "1s",
    "x-swarmpy": {"ingress": {"host": "shop.example"}},
}


def copy_into(box, directory, *archiver):
    """Unpack the tar archive that a command on this machine prints."""
    box.run("mkdir", "-p", directory)
    archive = subprocess.check_output(archiver)
    subprocess.run(box.command("tar", "xC", directory), input=archive, check=True)


def deploy_process(box):
    keep_alive = '    protocol_version = "HTTP/1.1"\n    def do_GET'
    box.write("/srv/server.py", SERVER.replace("    def do_GET", keep_alive))
    box.swarmpy("stack", "deploy", "-c", "-", "shop", stdin=STACK)


def load_images(box, image_file):
    load = (
        *ENGINE_API,
        "-H",
        "Content-Type: application/x-tar",
        "--data-binary",
        "@-",
        "docker/images/load",
    )
    with image_file.open("rb") as images:
        subprocess.run(box.command(*load), stdin=images, check=True)


def deploy_container(box, **settings):
    stack = json.dumps({"services": {"web": WEB | settings}})
    box.swarmpy("stack", "deploy", "-c", "-", "shop", stdin=stack)


def serves(box, address=ADDRESS):
    curl = ("curl", "-sf", "-m", "3", "-H", "Host: shop.example", address)
    return "hello from" in box.run(*curl, code=None).stdout


@contextlib.contextmanager
def no_request_fails(box, *targets):
    argv = box.command(sys.executable, str(REPO_ROOT / "tests/e2e/upgrade/load.py"), *targets)
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        yield
        results = json.loads(client.communicate(timeout=WAIT_S)[0])
    print(results)
    assert {name: one["failed"] for name, one in results.items() if one["failed"]} == {}
    assert min(one["succeeded"] for one in results.values()) >= 10
