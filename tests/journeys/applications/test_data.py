"""Project files and an image's VOLUME, with the same steps under SwarmPy and Docker Compose."""

import contextlib
import shutil
import time

import pytest

from tests.e2e import hosts
from tests.e2e.cluster import until
from tests.journeys.applications import images
from tests.journeys.client import Client
from tests.journeys.registry import Registry
from tests.journeys.sites import (
    PUBLISHED_PORT,
    STACK,
    WAIT_S,
    ComposeSite,
    SwarmSite,
    deploy_successfully,
)
from tests.journeys.test_journeys import require_sandbox
from tests.manifest.test_file_kinds import git, track_files, write

pytestmark = [pytest.mark.hosts, pytest.mark.long, pytest.mark.timeout(900)]

MOSQUITTO = images.TOOLS / "mosquitto-debian"
IDLE = """
services:
  app:
    image: localhost:5000/busybox:latest
    init: true
    command: [sleep, "9999"]
    restart: always
"""
BROKER = """
services:
  app:
    image: localhost:5000/mosquitto:2
    restart: always
    volumes: [./config:/mosquitto/config]
"""


@pytest.fixture
def registry(tmp_path):
    require_sandbox()
    if not shutil.which("docker-registry"):
        pytest.skip("docker-registry is not installed: run scripts/test --ci as root")
    registry = Registry(tmp_path / "registry")
    images.add_busybox(registry)
    return registry


@pytest.fixture
def install(registry, tmp_path, monkeypatch):
    """Commits a project's files, deploys them, and returns SwarmPy's site and Compose's."""
    monkeypatch.setenv("SWARMPY_KEY_DIR", str(tmp_path / "keys"))
    project, sites = tmp_path / "project", []

    def install(files):
        write(project, files)
        track_files(project)
        git(project, "commit", "--no-gpg-sign", "--message=Start")
        for kind, host in zip((SwarmSite, ComposeSite), hosts.create(2), strict=True):
            client = Client(host.address, PUBLISHED_PORT, 5)
            sites.append(kind([host], tmp_path / kind.__name__, client, project=project))
            sites[-1].install(registry)
        return sites

    with contextlib.ExitStack() as stack:
        stack.callback(hosts.down)
        yield install
        print("", *(site.timeline() for site in sites), sep="\n")


def stack_command(swarm, verb, *options):
    """Return the exit code, and the output on one line."""
    result = swarm.swarmpy(
        "stack", verb, "-c", str(swarm.project / "compose.yaml"), *options, STACK
    )
    return result.returncode, " ".join((result.stdout + result.stderr).split())


def test_a_clean_clone_deletes_no_uploads(install):
    file = IDLE + "    volumes: [./uploads:/uploads]"
    swarm, compose = install(
        {"compose.yaml": file, "uploads/.gitkeep": "", "uploads/photo.jpg": "real"}
    )
    container, first_checkout = swarm.container("app"), compose.project
    for site in (swarm, compose):
        clone = site.directory / "clone" / STACK
        git(site.project, "clone", ".", str(clone))
        site.project = clone
    swarm.host.mount_own_directory(str(swarm.project))

    deploy_successfully(compose)  # it mounts the clone's directory, and leaves the first one alone
    assert (first_checkout / "uploads/photo.jpg").read_text() == "real"
    assert stack_command(swarm, "deploy", "--fail-on=warning")[0] == 0
    assert swarm.container("app") == container

    for site in (swarm, compose):
        write(site.project, {"uploads/test.jpg": "test"})
    _, plan = stack_command(swarm, "plan")
    assert "adds test.jpg" in plan
    assert "keeps photo.jpg" in plan
    for site in (swarm, compose):
        deploy_successfully(site)
        assert site.exec("app", "cat", "/uploads/test.jpg") == "test"
    assert swarm.exec("app", "cat", "/uploads/photo.jpg") == "real"


def test_an_edit_reaches_mosquitto_after_a_password_file_was_added(install, registry):
    if not MOSQUITTO.exists():
        pytest.skip("Mosquitto is missing: run scripts/install-test-tools applications as root")
    start = (
        "adduser -DHu 1883 mosquitto; chown -R mosquitto:mosquitto /mosquitto; "
        "exec mosquitto -c /mosquitto/config/mosquitto.conf"
    )
    config = {"Cmd": ["sh", "-c", start], "Volumes": {"/mosquitto/data": {}, "/mosquitto/log": {}}}
    registry.derive("busybox:latest", "mosquitto:2", config, [registry.add_layer(MOSQUITTO)])
    settings, passwords = "config/mosquitto.conf", "/mosquitto/config/passwd"

    def publish(site, options=""):
        command = f"mosquitto_pub -h 127.0.0.1 -t test -m 1 {options} 2>&1 && echo sent; true"
        return site.exec("app", "sh", "-c", command)

    def check(site):
        until(lambda: "sent" in publish(site), WAIT_S, "anyone can publish")
        site.exec("app", "mosquitto_passwd", "-c", "-b", passwords, "ada", "secret")
        site.edit(settings, "anonymous true", f"anonymous false\npassword_file {passwords}")
        deploy_successfully(site)
        if isinstance(site, ComposeSite):
            site.compose("restart")
        until(lambda: "sent" in publish(site, "-u ada -P secret"), WAIT_S, "the user can publish")
        assert "not authorised" in publish(site)

    for site in install(
        {"compose.yaml": BROKER, settings: "listener 1883\nallow_anonymous true\n"}
    ):
        check(site)


def test_a_local_file_keeps_what_a_task_has_written(install):
    file = IDLE + "    volumes: [./settings.json:/settings.json]\n"
    file += "    x-swarmpy: {data: {/settings.json: local}}"
    for site in install({"compose.yaml": file, "settings.json": "project"}):
        container = site.container("app")
        site.exec("app", "sh", "-c", "printf +task >> /settings.json")
        deploy_successfully(site)
        assert site.container("app") == container
        site.edit("compose.yaml", "9999", "8888")
        deploy_successfully(site)
        assert site.container("app") != container
        assert site.exec("app", "cat", "/settings.json") == "project+task"


def store_project(registry, target):
    """Add images with the volumes of PostgreSQL 17 and 18, and return a project of the first."""
    registry.derive("busybox:latest", "store:1", {"Volumes": {"/store/data": {}}})
    registry.derive("busybox:latest", "store:2", {"Volumes": {"/store": {}}})
    file = IDLE.replace("busybox:latest", "store:1")
    return {"compose.yaml": file + f"    volumes: [data:{target}]\nvolumes: {{data: {{}}}}"}


def test_an_image_that_moves_its_volume_does_not_start_empty(install, registry):
    swarm, compose = install(store_project(registry, "/store"))
    container = swarm.container("app")
    for site in (swarm, compose):
        site.exec("app", "sh", "-c", "printf 1 > /store/data/rows")
        site.edit("compose.yaml", "store:1", "store:2")

    deploy_successfully(compose)
    assert compose.exec("app", "find", "/store", "-type", "f") == ""
    code, output = stack_command(swarm, "deploy")
    assert (code, swarm.container("app")) == (4, container)
    assert "add /store/data to the service's volumes" in output
    assert "/store/data: disposable" in output

    swarm.edit("compose.yaml", "[data:/store]", "[data:/store, /store/data]")
    deploy_successfully(swarm)
    assert swarm.container("app") != container
    assert swarm.exec("app", "cat", "/store/data/rows") == "1"


def test_a_failed_versions_volume_without_files_is_not_recommended(install, registry):
    swarm, _ = install(store_project(registry, "/store/data"))
    swarm.exec("app", "sh", "-c", "printf 1 > /store/data/rows")
    swarm.edit("compose.yaml", "store:1", "store:2")
    swarm.edit("compose.yaml", "9999", "invalid")
    code, output = stack_command(swarm, "deploy")
    assert code == 4
    assert "no longer a volume" not in output

    swarm.edit("compose.yaml", "data:/store/data", "data:/store")
    _, plan = stack_command(swarm, "plan")
    assert "MountMoved" in plan
    assert "AnonymousDataLeft" not in plan


def test_an_anonymous_volume_with_only_directories_outlasts_its_stack(install, registry):
    swarm, _ = install(store_project(registry, "/other"))
    swarm.exec("app", "mkdir", "/store/data/bucket")
    assert swarm.swarmpy("stack", "rm", "shop").returncode == 0
    time.sleep(20)  # an empty volume is deleted in this time
    deploy_successfully(swarm)
    assert swarm.exec("app", "ls", "/store/data").split() == ["bucket"]
